package replica_test

import (
	"fmt"
	"strconv"
	"testing"
	"time"

	"stampede/evs/evstest"
	"stampede/evs/replica"
	"stampede/internal/testkit/testenv"
)

func TestStreamResumesFromAReadAfterACrash(t *testing.T) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		o := replica.Options{Name: "counters", Voters: ids{1, 2, 3}}
		for _, id := range o.Voters[1:] {
			o.Dir = t.TempDir()
			defer openAt(t, c, id, o).Close()
		}
		o.Dir = t.TempDir()
		for life := range 12 {
			state := counters{}
			r, err := replica.Open(t.Context(), c.Handle(1), state, replica.OrInMemory(o))
			testenv.Must(t, err)
			var next int
			testenv.Must(t, r.Read(t.Context(), func() {
				for next = 0; next < len(state); next++ {
					if n := state[strconv.Itoa(next)]; n != 1 {
						t.Errorf("command %d has taken effect %d times", next, n)
					}
				}
			}))
			if next < life {
				t.Errorf("only %d commands are left of %d lives", next, life)
			}
			s := r.NewStream()
			for i := range 30 {
				_, err := s.Send(t.Context(), fmt.Append(nil, next+i))
				if err == nil && i == 0 {
					_, err = s.Receive(t.Context())
				}
				testenv.Must(t, err)
				time.Sleep(time.Duration(life) * 10 * time.Microsecond)
			}
			if life%2 == 0 { // otherwise the processor goes on sending, as a daemon would
				c.Crash(1)
			}
			r.Close()
		}
	})
}
