package replica_test

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"stampede/evs/evstest"
	"stampede/evs/replica"
	"stampede/internal/testkit/testenv"
)

// doNumbered gives 300 different commands of about this length.
func doNumbered(t *testing.T, r *replica.Replica, length int) {
	t.Helper()
	for i := range 300 {
		if _, err := r.Do(t.Context(), fmt.Append(nil, "command ", i, strings.Repeat(".", length))); err != nil {
			t.Fatal(err)
		}
	}
}

// damageFirstLog overwrites the first log file of a directory with what damage makes of it.
func damageFirstLog(t *testing.T, dir string, damage func([]byte) []byte) {
	t.Helper()
	name := filepath.Join(dir, "log-1")
	data, err := os.ReadFile(name)
	if err == nil {
		err = os.WriteFile(name, damage(data), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
}

func flipEarlyCommand(log []byte) []byte {
	log[bytes.Index(log, []byte("command 20."))] ^= 1
	return log
}

func TestDamagedEndOfTheLogIsNoticedAfterACleanStop(t *testing.T) {
	for name, damage := range map[string]func([]byte) []byte{
		"flipped bit": func(b []byte) []byte { b[len(b)-3] ^= 1; return b },
		"zeroed page": func(b []byte) []byte { clear(b[len(b)-4096:]); return b },
		"truncated":   func(b []byte) []byte { return b[:len(b)/2] },
	} {
		t.Run(name, func(t *testing.T) {
			evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
				o := alone(t.TempDir())
				r := openAt(t, c, 1, o)
				doNumbered(t, r, 1)
				r.Close()
				damageFirstLog(t, o.Dir, damage)
				r, err := replica.Open(t.Context(), c.Handle(1), counters{}, o)
				if err == nil {
					r.Close()
				}
				if err == nil || !strings.Contains(err.Error(), "log-1 is damaged") {
					t.Errorf("Open returns %v", err)
				}
			})
		})
	}
}

func TestRepairedLogPassesTheNextStart(t *testing.T) {
	for _, finder := range []string{"backup", "new replica"} {
		t.Run(finder, func(t *testing.T) {
			evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
				o := alone(t.TempDir())
				r := openAt(t, c, 1, o)
				defer r.Close()
				countA(t, r, "1")
				doNumbered(t, r, 1000)
				time.Sleep(time.Second)
				damageFirstLog(t, o.Dir, flipEarlyCommand)
				if finder == "new replica" {
					other := openAt(t, c, 2, replica.Options{})
					time.Sleep(5 * time.Second)
					other.Close()
				} else if err := r.Backup(t.Context(), io.Discard); err != nil {
					t.Fatal(err)
				}
				countA(t, r, "2") // The snapshot no longer covers the whole log.
				time.Sleep(time.Second)
				crashed := t.TempDir() // Close seals the log too, which would hide a repair that does not.
				if err := os.CopyFS(crashed, os.DirFS(o.Dir)); err != nil {
					t.Fatal(err)
				}
				r.Close()

				for _, dir := range []string{o.Dir, crashed} {
					r := openAt(t, c, 1, alone(dir))
					defer r.Close()
					countA(t, r, "3")
					r.Close()
				}
			})
		})
	}
}

// Replica 1 finds damage while it is cut off with uncommitted entries. The others continue with a shorter log.
func TestRepairEndsAlthoughTheLogIsCut(t *testing.T) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		dir := t.TempDir()
		var rs [4]*replica.Replica
		start := func(list ids) {
			for _, id := range list {
				r := openAt(t, c, id, replica.Options{Dir: fmt.Sprint(dir, "/", id), Voters: ids{1, 2, 3}})
				t.Cleanup(func() { r.Close() })
				rs[id] = r
			}
		}
		start(ids{1, 2, 3})
		doNumbered(t, rs[1], 500)
		rs[2].Close()
		rs[3].Close()
		for range 20 {
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Millisecond)
			rs[1].NewClient(ctx)
			cancel()
		}
		c.Partition(1)
		time.Sleep(time.Second)
		damageFirstLog(t, dir+"/1", flipEarlyCommand)
		rs[1].SuspectFiles()
		start(ids{2, 3})
		time.Sleep(11 * time.Second)
		if long, short := rs[1].Status().Last, rs[2].Status().Last; long < short+10 {
			t.Fatalf("the logs have %d and %d entries, so too few would be cut", long, short)
		}
		c.Heal()
		time.Sleep(10 * time.Second)
		rs[1].Close()
		start(ids{1})
		countA(t, rs[1], "1")
	})
}

// Nothing is committed until the lagging voter has a snapshot, so the new snapshot cannot wait for a further entry.
func TestDamagedSnapshotIsReplacedWhileTheMajorityNeedsIt(t *testing.T) {
	for _, laterCommands := range []int{5, 0} {
		t.Run(fmt.Sprint(laterCommands, " later commands"), func(t *testing.T) {
			smallLogs(t, 1<<30)
			withFragileService(t, func(s *fragileService) {
				s.stop(1)
				s.count(2, 10)
				for i := range 20 { // Package gob writes a map in any order, so a second snapshot gets another checksum.
					_, err := s.replicas[2].Do(s.Context(), fmt.Append(nil, "pears ", i))
					testenv.Must(s.T, err)
				}
				testenv.Must(s.T, s.replicas[2].Snapshot(s.Context()))
				name := filepath.Join(s.dirs[2], fmt.Sprint("snapshot-", s.replicas[2].Status().Snapshot))
				s.count(2, laterCommands)
				s.stop(2, 3)
				s.start(2)
				b, err := os.ReadFile(name)
				testenv.Must(s.T, err)
				b[len(b)-1]++
				testenv.Must(s.T, os.WriteFile(name, b, 0o600))
				s.start(1)
				s.count(1, 1)
				s.kill(1, 2)
				s.start(1, 2)
				s.count(2, 1)
			})
		})
	}
}
