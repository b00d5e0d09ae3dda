package replica_test

import (
	"bytes"
	"io"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"stampede/evs"
	"stampede/evs/evstest"
	"stampede/evs/replica"
)

// A backup has all commands that were answered before it began, and none that were answered while it was written. A trial
// under another name leaves the service alone.
func TestBackup(t *testing.T) {
	for name, x := range map[string]struct {
		onDisk   bool
		logBytes int64
	}{"disk": {true, 1 << 20}, "disk, with snapshots": {true, 200}, "memory": {false, 1 << 20}, "memory, without the log": {false, 200}} {
		t.Run(name, func(t *testing.T) {
			smallLogs(t, x.logBytes)
			evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
				var rs [3]*replica.Replica
				for id := evs.ProcessorID(1); id <= 2; id++ {
					o := replica.Options{Voters: ids{1, 2}}
					if x.onDisk {
						o.Dir = t.TempDir()
					}
					rs[id] = openAt(t, c, id, o)
					defer rs[id].Close()
				}
				n := 0
				count := func(r *replica.Replica, times int) {
					for range times {
						n++
						countA(t, r, strconv.Itoa(n))
					}
				}
				count(rs[1], 20)
				out, in := io.Pipe()
				go func() { in.CloseWithError(rs[2].Backup(t.Context(), in)) }()
				var backup bytes.Buffer
				io.CopyN(&backup, out, 1) // the next call returns an error again
				count(rs[2], 20)
				if _, err := io.Copy(&backup, out); err != nil {
					t.Fatal(err)
				}
				if info, err := replica.CheckBackup(bytes.NewReader(backup.Bytes())); err != nil || info.Service != "counters" || info.History != rs[1].Status().History {
					t.Errorf("%+v, %v", info, err)
				}
				dir := filepath.Join(t.TempDir(), "trial")
				if err := replica.RestoreBackup(&backup, dir, "a#b", 3); err == nil || !strings.Contains(err.Error(), "a#b") {
					t.Errorf("a wrong name: %v", err)
				}
				if err := replica.RestoreBackup(&backup, dir, "trial", 3); err != nil {
					t.Fatal(err)
				}
				for i, dir := range []string{dir, t.TempDir()} { // the second replica is new
					r, err := replica.Open(t.Context(), c.Handle(evs.ProcessorID(3+i)), counters{}, replica.Options{Name: "trial", Dir: dir})
					if err != nil {
						t.Fatal(err)
					}
					defer r.Close()
					countA(t, r, strconv.Itoa(21+i))
				}
				count(rs[1], 1)
			})
		})
	}
}
