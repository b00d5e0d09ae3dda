package replica_test

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"stampede/evs"
	"stampede/evs/evstest"
	"stampede/evs/replica"
)

// timedCounters takes 1 s for a command, 2 s for a snapshot, and 3 s to restore one.
type timedCounters struct{ counters }

func (m timedCounters) Apply(c []byte) []byte {
	time.Sleep(time.Second)
	return m.counters.Apply(c)
}

func (m timedCounters) Snapshot(w io.Writer) error {
	time.Sleep(2 * time.Second)
	return m.counters.Snapshot(w)
}

func (m timedCounters) Restore(r io.Reader) error {
	time.Sleep(3 * time.Second)
	return m.counters.Restore(r)
}

func TestRequestedSnapshotReplacesTheLogAndIsMeasured(t *testing.T) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		o := replica.Options{Name: "c", Voters: []evs.ProcessorID{1}, Dir: t.TempDir()}
		for i, want := range []map[string]string{
			{"snapshots_total": "2\n", "snapshot_seconds_total": "4", "restores_total": "0\n"}, // with the first snapshot
			{"snapshots_total": "1\n", "restores_total": "1\n", "restore_seconds_total": "3\n"},
		} {
			r, err := replica.Open(t.Context(), c.Handle(1), timedCounters{counters{}}, o)
			if err != nil {
				t.Fatal(err)
			}
			defer r.Close()
			countA(t, r, fmt.Sprint(i+1))
			logged := r.Stats().LogBytes
			err = errors.Join(r.Snapshot(t.Context()), r.Snapshot(t.Context()))
			if s := r.Stats(); err != nil || s.Snapshot != s.Applied || logged == 0 {
				t.Fatalf("%v, after %d bytes: %+v", err, logged, s)
			}
			var page strings.Builder
			replica.WriteMetrics(&page, r)
			want["apply_seconds_total"], want["log_bytes"] = "1\n", "0\n"
			for name, value := range want {
				if line := name + `{service="c",processor="1"} ` + value; !strings.Contains(page.String(), line) {
					t.Errorf("no %s in\n%s", line, &page)
				}
			}
			r.Close()
			if err := r.Snapshot(t.Context()); !errors.Is(err, replica.ErrClosed) {
				t.Errorf("after Close, Snapshot returns %v", err)
			}
		}
	})
}
