package fuzzer

import (
	"slices"
	"testing"
	"time"

	"stampede/internal/testkit/testenv"
)

func TestConversationsComeFirstAndGetMostOfTheTime(t *testing.T) {
	own, err := Targets(t.Context(), "../../fuzz", "")
	testenv.Must(t, err)
	conversations := slices.DeleteFunc(own, func(t Target) bool { return !t.hasConversations() })
	decoders := slices.Repeat([]Target{{pkg: "m/wire", name: "FuzzCheck"}}, 48)
	all := slices.Concat(decoders, conversations)
	for _, c := range []struct {
		total   time.Duration
		targets []Target
		want    string
	}{
		{10 * time.Minute, all, "targets: 3, 2m0s each\nthen 48 more that run no whole cluster, 5s each"},
		{time.Second, all, "targets: 3, 1s each\nthen 48 more that run no whole cluster, 1s each"},
		{time.Minute, all[47:], "targets: 3, 15s each\nthen 1 more that run no whole cluster, 15s each"},
		{time.Minute, conversations, "targets: 3, 20s each"},
		{time.Minute, decoders[:2], "targets: 2, 30s each"},
	} {
		p := newPlan(c.total, c.targets)
		if p.String() != c.want || !slices.Equal(p.targets[:p.conversations], conversations[:p.conversations]) {
			t.Errorf("%q, beginning with %s; want %q", p, p.targets[0].name, c.want)
		}
	}
}
