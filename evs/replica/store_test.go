package replica_test

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"stampede/evs"
	"stampede/evs/evstest"
	"stampede/evs/replica"
	"stampede/internal/testkit/testenv"
)

func TestEmptyDirectoryWarnsAndSaysWhenItReplacesAnEarlierOne(t *testing.T) {
	for _, x := range []struct {
		voters   ids
		snapshot bool // whether the state arrives as a snapshot
	}{{nil, false}, {nil, true}, {ids{1, 2, 3}, false}} {
		evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
			top := t.TempDir()
			var others []*replica.Replica
			for _, id := range []evs.ProcessorID{2, 3} {
				o := replica.Options{Dir: fmt.Sprint(top, "/", id), Voters: ids{1, 2, 3}}
				if x.snapshot {
					o.LogBytes = 1
				}
				r := openAt(t, c, id, o)
				defer r.Close()
				others = append(others, r)
			}
			run := func(dir string, voters ids, empty, received int) {
				t.Helper()
				var log strings.Builder
				r := openAt(t, c, 1, replica.Options{Dir: dir, Voters: voters, Logger: slog.New(slog.NewTextHandler(&log, nil))})
				time.Sleep(2 * time.Second)
				_, err := others[0].Do(t.Context(), []byte("a"))
				r.Close()
				testenv.Must(t, err)
				if strings.Count(log.String(), `WARN msg="the directory is empty: is its volume mounted?"`) != empty ||
					strings.Count(log.String(), "must not be used again") != received {
					t.Errorf("%+v: want %d and %d warnings in\n%s", x, empty, received, &log)
				}
			}
			run(top+"/volume", ids{1, 2, 3}, 1, 0) // A founder receives nothing.
			c.Partition(1)
			run(top+"/bare", x.voters, 1, 0)
			run(top+"/bare", x.voters, 1, 0)
			c.Heal()
			run(top+"/volume", x.voters, 0, 0)
			run(top+"/bare", x.voters, 1, 1)
			run(top+"/bare", x.voters, 0, 0)
			run("", x.voters, 0, 0)
		})
	}
}
