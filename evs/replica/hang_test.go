package replica_test

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"stampede/evs/evstest"
	"stampede/evs/replica"
	"stampede/internal/replication"
)

// A disk that hangs is in the log and in the status, and so is its return.
func TestHangingDisk(t *testing.T) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		var log bytes.Buffer
		o := alone("")
		o.Logger = slog.New(slog.NewTextHandler(&log, nil))
		r, err := replica.Open(t.Context(), c.Handle(1), counters{}, o)
		if err != nil {
			t.Fatal(err)
		}
		defer r.Close()
		count(t, r, "1")
		r.HangDisk()
		time.Sleep(time.Minute)
		synctest.Wait() // so that nobody writes to the log
		if s := r.Status(); s.DiskSeconds < 60 || strings.Count(log.String(), "the disk does not finish a write") != 1 {
			t.Errorf("after %d s, the log has\n%s", s.DiskSeconds, log.String())
		}
		r.ReceivePart(replication.Part{Snapshot: replication.SnapshotInfo{Index: 100, Bytes: 2}, Data: []byte("x")}) // wakes the disk
		synctest.Sleep(time.Minute)
		if s := r.Status(); s.DiskSeconds != 0 || !strings.Contains(log.String(), "the disk writes again") {
			t.Errorf("after %d s, the log has\n%s", s.DiskSeconds, log.String())
		}
	})
}
