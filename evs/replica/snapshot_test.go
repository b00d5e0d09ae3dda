package replica_test

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"maps"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"stampede/evs"
	"stampede/evs/evstest"
	"stampede/evs/replica"
	"stampede/internal/replication"
	"stampede/internal/testkit/rig"
	"stampede/internal/testkit/testenv"
)

// smallLogs makes replicas take snapshots early, and keep no entries before them.
func smallLogs(t testing.TB, bytes int64) {
	log, trail := *replica.LogBytes, *replica.TrailBytes
	*replica.LogBytes, *replica.TrailBytes = bytes, 1
	t.Cleanup(func() { *replica.LogBytes, *replica.TrailBytes = log, trail })
}

// lostDisk returns a cluster in which nothing runs, after 100 commands with the same text. The last site has lost its disk, and the others
// have the beginning of the log in a snapshot only.
func lostDisk(t *testing.T) (c *cluster, text string) {
	smallLogs(t, 20_000)
	c, text = threeReplicas(t, t.TempDir()), strings.Repeat("x", 1000)
	for i := range 100 {
		c.sites[i%2].do(text, strconv.Itoa(i+1))
	}
	// A replica answers without its own disk. If that lagged, only one replica would be left with all commands.
	last := c.sites[1].r.Status().Last
	rig.Until(t, "the first two disks have all commands", func() bool {
		return min(c.sites[0].r.Status().OnDisk, c.sites[1].r.Status().OnDisk) >= last
	})
	for _, s := range c.sites {
		s.leave() // what they had in memory beside the snapshot is gone, too
	}
	if err := os.RemoveAll(c.sites[2].dir()); err != nil {
		t.Fatal(err)
	}
	return c, text
}

// A replica gets the state of the others after its disk is lost.
func TestLostDisk(t *testing.T) {
	testenv.NotShort(t)
	c, text := lostDisk(t)
	restored := false
	c.machine = func() replica.Machine { return freezing{counters{}} }
	c.sites[0].start()
	c.machine = func() replica.Machine { return counters{} }
	c.sites[1].start()
	c.machine = func() replica.Machine { return &restoring{counters{}, &restored} }
	c.sites[2].start()
	c.sites[2].do(text, "101")
	if !restored {
		t.Error("the replica has not received a snapshot")
	}
	c.sites[0].leave()
	n := 102
	names := openSnapshots(t)
	for ; len(names) > 0 && n < 5000; n++ { // otherwise a removed one would occupy the disk
		c.sites[2].do(text, strconv.Itoa(n))
		names = openSnapshots(t)
	}
	if len(names) > 0 {
		t.Errorf("%v are open, though nobody receives a snapshot", names)
	}
	c.sites[2].do(text, strconv.Itoa(n))
	if got := c.sites[1].read(text); got != n {
		t.Errorf("read %d, want %d", got, n)
	}
}

// openSnapshots returns the snapshots that this process has open, on Linux.
func openSnapshots(t *testing.T) (names []string) {
	links, err := filepath.Glob("/proc/self/fd/*")
	if err != nil {
		t.Fatal(err)
	}
	for _, l := range links {
		if name, err := os.Readlink(l); err == nil && strings.Contains(name, "/snapshot-") && !strings.Contains(name, ".new") {
			names = append(names, name)
		}
	}
	return names
}

// restoring notes that Restore was called.
type restoring struct {
	counters
	restored *bool
}

func (m *restoring) Restore(r io.Reader) error {
	*m.restored = true
	return m.counters.Restore(r)
}

// freezing is a Freezer. Its snapshots can be used by other machines.
type freezing struct{ counters }

func (f freezing) Freeze() func(io.Writer) error { return maps.Clone(f.counters).Snapshot }

// If the snapshot of one replica is damaged on its disk, a new replica gets that of another one.
func TestDamagedSnapshotOfAnother(t *testing.T) {
	testenv.NotShort(t)
	c, text := lostDisk(t)
	c.options.LogBytes = 1 << 30 // no new snapshot replaces the one that is to be damaged
	c.sites[0].start()
	c.sites[1].start()
	names, _ := filepath.Glob(filepath.Join(c.sites[1].dir(), "snapshot-*"))
	if len(names) != 1 {
		t.Fatalf("the snapshots are %v", names)
	}
	b, err := os.ReadFile(names[0])
	if err != nil {
		t.Fatal(err)
	}
	b[len(b)-1]++
	if err := os.WriteFile(names[0], b, 0o600); err != nil {
		t.Fatal(err)
	}
	c.sites[2].start()
	c.sites[2].do(text, "101")
}

// In memory a snapshot is made for a new replica only.
func TestNewReplicaInMemory(t *testing.T) {
	smallLogs(t, 20_000)
	c := newCluster(t, 4, replica.Options{Voters: []evs.ProcessorID{1, 2, 3}})
	for _, s := range c.sites[:3] {
		s.start()
	}
	text := strings.Repeat("x", 1000)
	const n = 100
	for i := range n {
		c.sites[i%3].do(text, strconv.Itoa(i+1))
	}
	ctx := testContext(t)
	for _, s := range c.sites[:3] { // each drops its log in the background, and could send that until then
		for s.r.Status().Snapshot <= 1 {
			testenv.Must(t, ctx.Err())
			time.Sleep(time.Millisecond)
		}
	}
	restored := false
	c.machine = func() replica.Machine { return &restoring{counters{}, &restored} }
	c.sites[3].start()
	c.sites[3].do(text, strconv.Itoa(n+1))
	if !restored {
		t.Error("the replica has not received a snapshot")
	}
}

// A Freezer applies commands while its snapshot is written.
func TestFreezer(t *testing.T) {
	smallLogs(t, 20_000)
	c := newCluster(t, 1, replica.Options{Voters: []evs.ProcessorID{1}, Dir: t.TempDir()})
	begun, release := make(chan struct{}, 10), make(chan struct{})
	c.machine = func() replica.Machine { return slowFreezing{counters{}, begun, release} }
	c.sites[0].start()
	text := strings.Repeat("x", 1000)
	n := 0
	for len(begun) == 0 {
		n++
		c.sites[0].do(text, strconv.Itoa(n))
	}
	for range 100 {
		n++
		c.sites[0].do(text, strconv.Itoa(n))
	}
	close(release)
	for c.sites[0].r.Status().Snapshot <= 1 {
		n++
		c.sites[0].do(text, strconv.Itoa(n))
	}
	c.sites[0].leave()
	c.sites[0].start()
	c.sites[0].do(text, strconv.Itoa(n+1))
}

type slowFreezing struct {
	counters
	begun, release chan struct{}
}

func (s slowFreezing) Freeze() func(io.Writer) error {
	state := maps.Clone(s.counters)
	return func(w io.Writer) error {
		if len(state) > 0 { // commands wait for the snapshot of the initial state
			s.begun <- struct{}{}
			<-s.release
		}
		return state.Snapshot(w)
	}
}

func TestSetVoters(t *testing.T) {
	testenv.NotShort(t)
	smallLogs(t, 20_000)
	c := newCluster(t, 5, replica.Options{Voters: []evs.ProcessorID{1, 2, 3}, Dir: t.TempDir()})
	for _, s := range c.sites[:3] {
		s.start()
	}
	text := strings.Repeat("x", 1000)
	for i := range 50 {
		c.sites[i%3].do(text, strconv.Itoa(i+1))
	}
	c.options.Voters = nil // the others need not know the founders
	c.sites[3].start()
	c.sites[4].start()
	if err := c.sites[0].r.SetVoters(testContext(t), 3, 4, 5); err != nil {
		t.Fatal(err)
	}
	c.sites[3].read(text) // SetVoters waits only for a majority of the new voters
	c.sites[4].read(text)
	c.sites[0].leave()
	c.sites[1].leave()
	c.sites[2].leave()
	c.sites[3].do(text, "51") // 4 and 5 are a majority
	if s := c.sites[4].r.Status(); fmt.Sprint(s.Voters) != "[3 4 5]" {
		t.Errorf("the voters are %v", s.Voters)
	}
	if err := c.sites[3].r.SetVoters(testContext(t), 4, 4); err == nil || !strings.Contains(err.Error(), "twice") {
		t.Errorf("error %v", err)
	}
	ctx, cancel := context.WithTimeout(testContext(t), 100*time.Millisecond)
	defer cancel()
	if err := c.sites[3].r.SetVoters(ctx, 1, 2, 4); !errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), "[1 2] have not caught up") {
		t.Errorf("error %v", err)
	}
}

// What a snapshot has written is removed if it fails, even if the program goes on.
func TestFailedSnapshot(t *testing.T) {
	smallLogs(t, 20_000)
	c := newCluster(t, 1, replica.Options{Voters: []evs.ProcessorID{1}, Dir: t.TempDir()})
	c.machine = func() replica.Machine { return badSnapshot{counters{}} }
	s := c.sites[0]
	s.start()
	for err := error(nil); err == nil; {
		_, err = s.r.Do(testContext(t), make([]byte, 1000))
	}
	ended(t, s.r, "no room")
	if names := incompleteSnapshots(t, s.dir()); len(names) > 0 {
		t.Errorf("%v is left", names)
	}
}

// badSnapshot is a Machine that cannot write its state, for example because the disk is full.
type badSnapshot struct{ counters }

func (badSnapshot) Snapshot(w io.Writer) error {
	w.Write(make([]byte, 5<<20))
	return errors.New("no room")
}

// incompleteSnapshots returns the names of the snapshots that are being written.
func incompleteSnapshots(t *testing.T, dir string) []string {
	names, err := filepath.Glob(filepath.Join(dir, "*.new"))
	if err != nil {
		t.Fatal(err)
	}
	return names
}

// A panic in Freeze ends the replica, not the program.
func TestPanicInFreeze(t *testing.T) {
	smallLogs(t, 20_000)
	c := newCluster(t, 1, replica.Options{Voters: []evs.ProcessorID{1}, Dir: t.TempDir()})
	c.machine = func() replica.Machine { return badFreezer{counters{}} }
	c.sites[0].start()
	for err := error(nil); err == nil; {
		_, err = c.sites[0].r.Do(testContext(t), make([]byte, 1000))
	}
	ended(t, c.sites[0].r, "the machine has panicked: oh")
}

// badFreezer is a Freezer with an error in its program.
type badFreezer struct{ counters }

func (badFreezer) Freeze() func(io.Writer) error { panic("oh") }

// startAlone starts a service with one replica on disk, and gives it a command.
func startAlone(t *testing.T) *site {
	s := newCluster(t, 1, replica.Options{Voters: []evs.ProcessorID{1}, Dir: t.TempDir()}).sites[0]
	s.start()
	s.do("a", "1")
	return s
}

// If a replica has received a part of a snapshot and no longer needs it, it removes the part.
func TestAbandonedSnapshot(t *testing.T) {
	s := startAlone(t)
	part := replication.Part{Snapshot: replication.SnapshotInfo{Index: 100, Bytes: 2}, Data: []byte("x")}
	s.r.StorePart(part, func(err error) {
		if err != nil || len(incompleteSnapshots(t, s.dir())) == 0 {
			t.Fatal("nothing was stored: ", err)
		}
	})
	for n := 2; n < 1000 && len(incompleteSnapshots(t, s.dir())) > 0; n++ {
		s.do("a", strconv.Itoa(n))
	}
	if names := incompleteSnapshots(t, s.dir()); len(names) > 0 {
		t.Errorf("%v is left", names)
	}
}

// A replica does not store a snapshot that it no longer needs, even if all of it has arrived. Otherwise the snapshot could replace the
// replica's own snapshot with the same index, which has other bytes.
func TestLateSnapshot(t *testing.T) {
	s := startAlone(t)
	whole := replication.Part{Snapshot: replication.SnapshotInfo{Index: 100, Bytes: 1, Sum: uint64(crc32.Checksum([]byte("x"), crc32.MakeTable(crc32.Castagnoli)))}, Data: []byte("x")}
	s.r.ReceivePart(whole)
	s.do("a", "2")
	s.do("a", "3") // so the part was dealt with
	if names, err := filepath.Glob(filepath.Join(s.dir(), "snapshot-100*")); len(names) > 0 || err != nil {
		t.Error(names, err)
	}
}

// While a replica restores a snapshot, it is cut off again and again, and needs later ones. They do not replace each other
// before it has come to them.
func TestSnapshotsWhileRestoring(t *testing.T) {
	testenv.NotShort(t)
	smallLogs(t, 2000)
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		o := replica.Options{Name: "counters", Voters: []evs.ProcessorID{1, 2, 3}}
		dir, release := t.TempDir(), make(chan struct{})
		var rs [4]*replica.Replica
		for id, m := range map[int]replica.Machine{1: counters{}, 2: counters{}, 3: slowRestoring{counters{}, release}} {
			o.Dir = fmt.Sprint(dir, "/", id)
			r, err := replica.Open(t.Context(), c.Handle(evs.ProcessorID(id)), m, replica.OrInMemory(o))
			if err != nil {
				t.Fatal(err)
			}
			defer r.Close()
			rs[id] = r
		}
		n := 0
		do := func(r *replica.Replica) {
			n++
			if got, err := r.Do(t.Context(), make([]byte, 500)); err != nil || string(got) != strconv.Itoa(n) {
				t.Fatalf("command %d: %q, %v", n, got, err)
			}
		}
		do(rs[1])
		for range 4 {
			c.Partition(3)
			for range 30 {
				do(rs[1])
			}
			time.Sleep(10 * time.Second) // others no longer wait for it
			do(rs[1])
			c.Heal()
			time.Sleep(10 * time.Second)
			t.Logf("%+v", rs[3].Status())
		}
		close(release)
		do(rs[3])
	})
}

// slowRestoring is a Machine that needs long to restore its state.
type slowRestoring struct {
	counters
	release chan struct{}
}

func (s slowRestoring) Restore(r io.Reader) error {
	<-s.release
	return s.counters.Restore(r)
}

// Close does not wait for all of a long snapshot.
func TestCloseWhileSaving(t *testing.T) {
	smallLogs(t, 20)
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		m := longSnapshot{counters{}, make(chan struct{})}
		r, err := replica.Open(t.Context(), c.Handle(1), m, replica.Options{Name: "counters", Voters: []evs.ProcessorID{1}, Dir: t.TempDir()})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := r.Do(t.Context(), []byte("a")); err != nil {
			t.Fatal(err)
		}
		<-m.begun
		began := time.Now()
		r.Close()
		if d := time.Since(began); d > 5*time.Minute {
			t.Errorf("Close has waited for %v", d)
		}
	})
}

// longSnapshot is a Machine that needs hours to write its state.
type longSnapshot struct {
	counters
	begun chan struct{}
}

func (l longSnapshot) Snapshot(w io.Writer) error {
	if len(l.counters) == 0 { // commands wait for the snapshot of the initial state
		return nil
	}
	close(l.begun)
	for range 10_000 {
		time.Sleep(time.Second)
		if _, err := w.Write(make([]byte, 10_000)); err != nil {
			return err
		}
	}
	return nil
}

// Close does not wait until all of the log is applied.
func TestCloseWhileApplying(t *testing.T) {
	smallLogs(t, 1<<30)
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		o := replica.Options{Name: "counters", Voters: []evs.ProcessorID{1}, Dir: t.TempDir()}
		open := func(m replica.Machine) *replica.Replica {
			r, err := replica.Open(t.Context(), c.Handle(1), m, o)
			if err != nil {
				t.Fatal(err)
			}
			return r
		}
		r := open(counters{})
		for range 100 {
			if _, err := r.Do(t.Context(), []byte("a")); err != nil {
				t.Fatal(err)
			}
		}
		r.Close()
		r = open(wrong{counters{}, func([]byte) []byte { time.Sleep(time.Minute); return nil }})
		time.Sleep(time.Second)
		began := time.Now()
		r.Close()
		if d := time.Since(began); d > time.Minute {
			t.Errorf("Close has waited for %v", d)
		}
	})
}
