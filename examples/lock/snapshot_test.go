package main

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"testing"

	"stampede/internal/testkit/testenv"
)

func TestRestoreGivesTheStateOfTheSnapshot(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	contents := func(s *locks) string {
		leases := map[string]string{}
		for name, l := range s.Leases {
			leases[name] = fmt.Sprint(l.Holder, l.term, l.TTL, l.Until)
		}
		return fmt.Sprintf("%d %d %d %d %q", s.Token, s.Now, s.TidyAt, s.Digest(), leases)
	}
	state, restored := &locks{}, &locks{}
	for now := range 300 {
		// The command is written by hand, because json.Marshal would replace the bytes that are not UTF-8.
		state.Apply(fmt.Appendf(nil, `{"version":%d,"now":%d,"action":%q,"lock":"%s","holder":"%s","token":%d,"ttl_ms":%d}`,
			random.IntN(format+1), now, []string{"acquire", "acquire", "renew", "release"}[random.IntN(4)],
			testenv.AwkwardString(random), testenv.AwkwardString(random), state.Token, random.Int64()>>random.IntN(64)))
		var snapshot bytes.Buffer
		testenv.Must(t, state.Snapshot(&snapshot))
		testenv.Must(t, restored.Restore(&snapshot))
		if contents(state) != contents(restored) {
			t.Fatalf("%s became %s", contents(state), contents(restored))
		}
	}
	if state.Token == 0 {
		t.Error("no command has taken effect")
	}
}
