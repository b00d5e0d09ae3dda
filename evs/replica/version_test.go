package replica

import (
	"bytes"
	"errors"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"stampede/evs"
	"stampede/internal/replication"
	"stampede/internal/replication/batching"
)

func TestRollingUpgrade(t *testing.T) {
	t.Parallel()
	withDiaries(t, true, 0, 0, func(d *diaries) {
		d.do(1, "a", "0:1")
		d.start(1, 0, 1)
		d.start(2, 0, 2)
		d.do(1, "a", "0:2")
		d.until(1, func(s Status) bool { return slices.Equal(s.HeldBackBy, []evs.ProcessorID{3}) })
		if _, err := d.replicas[1].driver.serving(); err == nil {
			d.Error("a replica serves outside clients at version 0")
		}
		d.start(3, 0, 1)
		d.until(3, func(s Status) bool { return s.Version == 1 && s.SnapshotDue })
		d.do(3, "a", "1:3")

		d.start(3, 0, 0) // a downgrade is refused, and the newer program resumes
		if err := d.replicas[3].Wait(d.ctx); !errors.Is(err, ErrConflict) || !strings.Contains(err.Error(), "needs version 1") {
			d.Errorf("the older program ends with %v", err)
		}
		d.start(3, 0, 1)
		d.do(3, "a", "1:4")

		for id := 1; id <= 3; id++ { // after the snapshot, version 0 is no longer needed
			d.until(id, func(s Status) bool { return s.Version == 1 && !s.SnapshotDue })
		}
		if err := d.open(3, 0, 0); !errors.Is(err, ErrConflict) {
			d.Errorf("the older program opens a newer snapshot with %v", err)
		}
		d.check(os.RemoveAll(d.dir + "/3"))
		d.start(3, 1, 2)
		d.do(3, "a", "1:5")
		d.start(1, 1, 2)
		d.until(1, func(s Status) bool { return s.Version == 2 })
		d.do(1, "a", "2:6")
		if a, b := d.steps(2), d.steps(3); len(a) != 6 || !reflect.DeepEqual(a, b) {
			d.Errorf("the steps are %+v and %+v", a, b)
		}
	})
}

// A new replica in memory need not have the versions before the last snapshot either.
func TestNewReplicaInMemorySkipsOldVersions(t *testing.T) {
	t.Parallel()
	withDiaries(t, false, 0, 0, func(d *diaries) {
		d.do(1, "a", "0:1")
		for id := 1; id <= 3; id++ {
			d.start(id, 0, 1)
			d.steps(id)
		}
		for id := 1; id <= 3; id++ {
			d.until(id, func(s Status) bool { return s.Version == 1 && !s.SnapshotDue })
		}
		d.start(4, 1, 1)
		d.do(4, "a", "1:2")
	})
}

func TestVersionOptions(t *testing.T) {
	for _, c := range []struct {
		m    Machine
		o    Options
		want string
	}{
		{new(diary), Options{MinVersion: 1}, "ascending"},
		{new(diary), Options{MinVersion: -1}, "from 0"},
		{new(diary), Options{KeepBytes: -1}, "negative"},
		{struct{ Machine }{}, Options{MaxVersion: 1}, "no Stepper"},
	} {
		if err := setRules(&new(machine).sessions, c.m, &c.o, nil); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%+v gives the error %v, want %q", c.o, err, c.want)
		}
	}
}

// A restored service has the steps, the output and the alarm, under another history.
func TestBackupWithVersions(t *testing.T) {
	t.Parallel()
	withDiaries(t, true, 1, 1, func(d *diaries) {
		d.do(1, "wake 5s", "1:1")
		d.replicas[1].machine.queue.requestSnapshot()
		d.until(1, func(s Status) bool { return s.Snapshot > 1 })
		d.do(1, "a", "1:2")
		var backup bytes.Buffer
		d.check(d.replicas[1].Backup(d.ctx, &backup))
		history, err := d.replicas[1].driver.serving()
		d.check(err)
		events, _, err := d.replicas[1].machine.output.read(replication.Position{}, nil)
		d.check(err)
		for _, r := range d.replicas {
			r.Close()
		}
		d.check(RestoreBackup(&backup, d.dir+"/4", "diary", 4))
		d.start(4, 1, 1)
		d.check(d.replicas[4].SetVoters(d.ctx, 4))
		d.do(4, "a", "1:3")
		if now, err := d.replicas[4].driver.serving(); now == history || err != nil {
			d.Errorf("the history is %q, %v; it was %q", now, err, history)
		}
		time.Sleep(6 * time.Second)
		steps := d.steps(4)
		later, _, err := d.replicas[4].machine.output.read(events[len(events)-1].Position, nil)
		if len(steps) != 5 || len(later) == 0 || later[0].Event != 4 || err != nil {
			d.Errorf("the steps are %+v, and the events after the backup %+v, %v", steps, later, err)
		}
	})
}

func TestRestoredServiceSwitchesThoughAVoterStaysAway(t *testing.T) {
	t.Parallel()
	withDiaries(t, true, 1, 1, func(d *diaries) {
		d.do(1, "a", "1:1")
		var backup bytes.Buffer
		d.check(d.replicas[1].Backup(d.ctx, &backup))
		for _, r := range d.replicas {
			r.Close()
		}
		d.dir = d.TempDir()
		d.check(RestoreBackup(&backup, d.dir+"/1", "diary", 1))
		d.start(1, 1, 2)
		d.start(2, 1, 2)
		time.Sleep(time.Second)
		d.check(d.replicas[1].SetVoters(d.ctx, 1, 2, 3))
		d.do(2, "a", "2:2")
	})
}

// A replica with other events ends, and the others refuse the position of its follower.
func TestOtherOutput(t *testing.T) {
	t.Parallel()
	withDiaries(t, false, 1, 1, func(d *diaries) {
		d.steps(3)
		d.replicas[3].machine.state.Lock()
		d.machines[3].salt = "other"
		d.replicas[3].machine.state.Unlock()
		_, more, _ := d.replicas[3].machine.output.read(replication.Position{Event: 1}, nil)
		d.do(1, "a", "1:1")
		var events []replication.Event
		for len(events) == 0 {
			<-more
			events, more, _ = d.replicas[3].machine.output.read(replication.Position{Event: 1}, nil)
		}
		for range replication.DigestEntries {
			_, err := d.replicas[1].Do(d.ctx, nil)
			d.check(err)
		}
		if err := d.replicas[3].Wait(d.ctx); !errors.Is(err, ErrConflict) {
			d.Errorf("the replica ends with %v", err)
		}
		if _, _, err := d.replicas[1].machine.output.read(events[0].Position, nil); !errors.Is(err, ErrConflict) {
			d.Errorf("its follower gets %v", err)
		}
	})
}

func TestSlowFollower(t *testing.T) {
	t.Parallel()
	withDiaries(t, false, 1, 1, func(d *diaries) {
		d.keep = 100
		d.start(4, 1, 1)
		p := d.replicas[4].driver.newPipeline(d.session(4), 0)
		d.send(p, 0, "a", 100)
		d.expect(p, 1, 100)
		d.steps(1)
		if _, _, err := d.replicas[4].machine.output.read(replication.Position{Event: 1}, nil); !errors.Is(err, ErrForgotten) {
			d.Errorf("a short ring gives %v, want ErrForgotten", err)
		}
		if events, _, err := d.replicas[1].machine.output.read(replication.Position{}, nil); len(events) == 0 || err != nil {
			d.Errorf("a long ring gives %d events, %v", len(events), err)
		}
	})
}

// A client that acknowledges results without receiving them fills its session. Then it gets the results so far and an error, and resumes.
func TestPipelineFull(t *testing.T) {
	t.Parallel()
	withDiaries(t, false, 1, 1, func(d *diaries) {
		key := d.session(1)
		p := d.replicas[1].driver.newPipeline(key, 0)
		for range 18 {
			d.check(p.send(d.ctx, 1000, [][]byte{[]byte("big")}))
			d.steps(1)
		}
		received := uint64(0)
		for {
			_, results, err := p.receive(d.ctx)
			if received += uint64(len(results)); err != nil {
				if received != 16 || !errors.Is(err, replication.ErrFull) {
					d.Fatalf("after %d results of 1 MiB, the error is %v", received, err)
				}
				break
			}
		}
		p = d.replicas[1].driver.newPipeline(key, received)
		d.send(p, received, "a", 2)
		d.expect(p, 17, 18)
	})
}

// Pipelines that wait for a majority hold bounded memory, and end with the replica.
func TestPipelineBlocks(t *testing.T) {
	t.Parallel()
	withDiaries(t, false, 1, 1, func(d *diaries) {
		r := d.replicas[1]
		p := r.driver.newPipeline(d.session(1), 0)
		d.c.Crash(2, 3)
		d.send(p, 0, strings.Repeat("x", 1000), 20_000)
		time.Sleep(time.Second)
		r.driver.mu.Lock()
		accepted := p.next - 1
		r.driver.mu.Unlock()
		if accepted == 0 || accepted > maxUnreceived*batching.BatchBytes/1000 {
			d.Errorf("the pipeline has accepted %d commands", accepted)
		}
		r.Close()
		if _, _, err := p.receive(d.ctx); !errors.Is(err, ErrClosed) {
			d.Errorf("receive returns %v, want ErrClosed", err)
		}
	})
}

// An acknowledgement alone frees the session's results, and does not make the next command wait for its answer.
func TestPipelineAcknowledges(t *testing.T) {
	t.Parallel()
	withDiaries(t, false, 1, 1, func(d *diaries) {
		r, key := d.replicas[1], d.session(1)
		p := r.driver.newPipeline(key, 0)
		d.send(p, 0, "a", 1)
		d.expect(p, 1, 1)
		r.machine.state.Lock() // no batch is answered meanwhile
		d.check(p.send(d.ctx, 1, nil))
		d.check(p.send(d.ctx, 1, [][]byte{nil}))
		n := r.Stats().Waiting
		if r.machine.state.Unlock(); n != 1 {
			d.Errorf("%d commands were submitted, want 1", n)
		}
		d.expect(p, 2, 2)
		late := r.driver.newPipeline(key, 0)
		d.send(late, 0, "a", 1)
		if _, _, err := late.receive(d.ctx); !errors.Is(err, ErrOldNumber) {
			d.Errorf("an acknowledged command gets %v, want ErrOldNumber", err)
		}
	})
}
