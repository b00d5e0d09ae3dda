package replication_test

import (
	"strings"
	"testing"

	"stampede/internal/replication"
)

// TestPutBackFromACopy: a and b answer commands while c is away. Then a is away, and the disk of b is put back from an older copy. So b and
// c are a majority that lacks these commands, and go on. When a is back, it must not take part if it knows that they were committed.
func TestPutBackFromACopy(t *testing.T) {
	for seed := range uint64(300) {
		w := newWorld(seed, 3, a|b|c, false, true)
		w.dated = true
		commands := func(at int) {
			for range 1 + w.r.upTo(5) {
				w.submit(w.hosts[at].Judge.NewOp(nil, 1), at)
				w.run(nil)
			}
			if w.r.one(3) {
				w.hosts[at].Snapshot()
				w.run(nil)
			}
		}
		w.form(a | b | c)
		w.quiet("at first")
		commands(0)
		w.crash(2, false)
		disk, judge := w.hosts[1].Disk, w.judge.Fork()
		common := uint64(len(judge.Entries))
		w.form(a | b)
		w.run(nil)
		commands(0)
		w.crash(0, false)
		w.crash(1, false)

		w.hosts[1].Disk, w.hosts[1].Judge, w.hosts[2].Judge = disk, judge, judge
		w.boot(1)
		w.boot(2)
		w.form(b | c)
		w.run(nil)
		commands(2)
		if w.wrong != "" {
			t.Fatalf("seed %d: %s", seed, w.wrong)
		}
		w.boot(0)
		w.form(a | b | c)
		if w.hosts[0].Core.Head().Committed <= common { // its disk does not say that more was committed
			w.hosts[0].Judge = judge
			if w.quiet("with a log that may be dropped"); w.wrong != "" {
				t.Fatalf("seed %d: %s", seed, w.wrong)
			}
			continue
		}
		w.run(nil)
		if !strings.Contains(w.wrong, "replica 1 ends: "+replication.ErrForked.Error()) {
			for _, l := range w.lines {
				t.Log(l)
			}
			t.Fatalf("seed %d: it ends with %q", seed, w.wrong)
		}
	}
}
