package aged

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"runtime"
	"testing"

	"stampede/evs/evstest"
	"stampede/evs/replica"
	"stampede/internal/replication/journal"
	"stampede/internal/testkit/testenv"
)

// cost counts system calls and allocated bytes. Each sync of a file follows a write, so writes also bounds the syncs.
type cost struct{ reads, writes, allocated int }

func costSoFar(t testing.TB) (c cost) {
	text, err := os.ReadFile("/proc/self/io")
	if err != nil {
		testenv.Skip(t, "the kernel does not count reads and writes: "+err.Error())
	}
	_, err = fmt.Sscanf(string(text), "rchar: %d\nwchar: %d\nsyscr: %d\nsyscw: %d", new(int64), new(int64), &c.reads, &c.writes)
	testenv.Must(t, err)
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	c.allocated = int(m.TotalAlloc)
	return c
}

func costOf(t testing.TB, f func()) cost {
	before := costSoFar(t)
	f()
	after := costSoFar(t)
	return cost{reads: after.reads - before.reads, writes: after.writes - before.writes, allocated: after.allocated - before.allocated}
}

// costsAt returns the cost of each operation after n commands.
func costsAt(t *testing.T, n int) map[string]cost {
	costs := map[string]cost{}
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		s := newService(t, c.Handle)
		s.age(n)
		var r *replica.Replica
		backup := bytes.NewBuffer(make([]byte, 0, 200*n))
		costs["start"] = costOf(t, func() { r = s.start(1) })
		costs["command"] = costOf(t, func() { s.do(r) })
		costs["catch-up"] = costOf(t, func() { s.start(2).Close() })
		costs["backup"] = costOf(t, func() { testenv.Must(t, r.Backup(t.Context(), backup)) })
		costs["backup of the directory"] = costOf(t, func() { testenv.Must(t, journal.BackUpDirectory(io.Discard, s.dir(1))) })
		costs["check"] = costOf(t, func() {
			_, err := replica.CheckBackup(bytes.NewReader(backup.Bytes()))
			testenv.Must(t, err)
		})
		r.Close()
		testenv.Must(t, os.RemoveAll(s.dir(1)))
		costs["restore"] = costOf(t, func() { testenv.Must(t, replica.RestoreBackup(backup, s.dir(1), "aged", 1)) })
		s.start(1)
	})
	return costs
}

func TestCostsFollowTheBytesOfTheLogAndNotItsEntries(t *testing.T) {
	const n = 3000
	const added = 9 * n
	const maxCalls = added / 100
	costSoFar(t) // which may skip the test
	young, old := costsAt(t, n), costsAt(t, n+added)
	for operation, limit := range map[string]cost{
		"start":                   {reads: maxCalls, writes: 50, allocated: 400 * added},
		"command":                 {reads: 20, writes: 20, allocated: 100_000},
		"catch-up":                {reads: maxCalls, writes: maxCalls, allocated: 1200 * added},
		"backup":                  {reads: maxCalls, writes: 50, allocated: 350 * added},
		"backup of the directory": {reads: maxCalls, writes: 50, allocated: 350 * added},
		"check":                   {reads: 20, writes: 20, allocated: 200 * added},
		"restore":                 {reads: maxCalls, writes: maxCalls, allocated: 800 * added},
	} {
		a, b := young[operation], old[operation]
		t.Logf("%s: %+v, and at ten times the age %+v", operation, a, b)
		if b.reads-a.reads > limit.reads || b.writes-a.writes > limit.writes || b.allocated-a.allocated > limit.allocated {
			t.Errorf("%s: the cost may grow by only %+v", operation, limit)
		}
	}
}

func TestResultsOfClientsAreSavedWithoutACopyAndLoadedWithOne(t *testing.T) {
	const clients, resultBytes = 32, 512 << 10
	const all = clients * resultBytes
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		s := newService(t, c.Handle)
		s.padding = resultBytes
		r := s.start(1)
		for range clients {
			client, err := r.NewClient(t.Context())
			testenv.Must(t, err)
			_, err = r.DoAs(t.Context(), client, 1, command)
			testenv.Must(t, err)
			s.commands++
		}
		snapshot := costOf(t, func() { testenv.Must(t, r.Snapshot(t.Context())) })
		r.Close()
		start := costOf(t, func() { s.start(1) })
		if snapshot.allocated > all/2 || start.allocated > all*3/2 {
			t.Errorf("with %d bytes of results, a snapshot allocates %d, and a start %d", all, snapshot.allocated, start.allocated)
		}
	})
}
