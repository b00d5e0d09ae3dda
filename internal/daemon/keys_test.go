package daemon

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"stampede/internal/friend"
	"stampede/internal/keyfile"
	"stampede/internal/protocol/seal"
	"stampede/internal/testkit/bubble"
	"stampede/internal/testkit/testenv"
)

func TestMetricShowsASecondKey(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		c := testConfig(t)
		c.KeyFile, c.Insecure = testenv.TempFile(t, "key", keyfile.Format(seal.Key{1})), false
		r := serve(t, startProcessor(t, c), ServerOptions{})
		for _, keys := range [][]seal.Key{{{1}}, {{1}, {2}}, {{2}}} {
			must(t, os.WriteFile(c.KeyFile, keyfile.Format(keys...), 0o600))
			friend.Of(r.p).ReadKeyFile(t.Context(), "")
			want := fmt.Sprintf("\nstampede_key_problem %d\n", len(keys)-1)
			if metrics := r.s.get(t, "/metrics").Body.String(); !strings.Contains(metrics, want) {
				t.Errorf("with the keys %v:\n%s", keys, metrics)
			}
		}
	})
}
