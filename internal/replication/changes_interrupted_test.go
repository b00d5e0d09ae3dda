package replication_test

import "testing"

// crashAfterSync lets a site finish its writes, crashes it, and starts it again.
func (w *world) crashAfterSync(i int) {
	w.take(i)
	writes, _ := w.hosts[i].Waits()
	w.hosts[i].Sync(writes)
	w.restartWith(1 << i)
}

// This is the example of epoch.openIsDurable.
func TestInheritedChangeStaysCommitted(t *testing.T) {
	play(t, 5, a|b|c, func(w *world) {
		committed := func(i int) uint64 { return w.hosts[i].Core.Head().Committed }

		// The first epoch leaves the change and some commands at a, and more commands at d.
		w.still = b | c | e
		if err := w.hosts[0].Core.SetVoters(w.now, e.ids()); err != nil {
			t.Fatal(err)
		}
		w.touched(0)
		w.run(nil)
		change := w.hosts[0].Core.Status().Last
		w.ask(8, 0)
		w.still |= a
		w.ask(8, 3)
		w.restartWith(a | b | c | d | e)

		// The second leaves commands at c alone.
		w.still = a | d | e
		w.form(b | c)
		w.run(func() bool { return w.hosts[1].Core.OpenEpoch()+w.hosts[2].Core.OpenEpoch() != 0 })
		w.dry = b
		w.run(nil)
		w.ask(2, 2)
		w.restartWith(b)

		// In the third, a and b have the change and Open on disk. e begins to fetch, and crashes.
		w.dry = 0
		w.still = c | d
		w.unheard[0] = e
		w.form(a | b | e)
		w.run(nil)
		w.unheard[0] = 0
		w.run(func() bool { return committed(4) >= change })
		w.crashAfterSync(4)

		// The fourth would continue the log of d if e lacked that Open.
		w.still = a | b | c
		w.form(d | e)
		w.run(nil)
		w.ask(1, 4)

		// b begins to fetch, and crashes.
		w.still = a | c
		w.restartWith(b)
		w.form(b | d | e)
		w.run(func() bool { return committed(1) > change+8 })
		w.crashAfterSync(1)

		w.still = a | d | e
		w.form(b | c)
		w.run(nil)
		w.expect(w.hosts[2].Core.OpenEpoch() == 0, "two former voters open an epoch")
	})
}

// The sole voter a adds b, which has just caught up in memory while its disk is behind. Then b crashes, and keeps its disk.
func TestAddedVoterCountsAfterACrash(t *testing.T) {
	for seed := range uint64(60) {
		w := newWorld(5*seed+1, 2, a, false, false) // With these seeds, no site is short of memory.
		w.still = b
		w.form(a)
		w.run(nil)
		w.ask(3, 0)
		w.still = 0
		w.unheard[1] = a
		w.form(a | b)
		w.run(nil)
		w.hosts[0].Core.ChangeVoters(w.now, b.ids(), nil)
		w.touched(0)
		w.ask(60, 0) // This is more than b keeps aside.

		w.dry = b
		w.unheard[1] = 0
		w.run(nil)
		for len(w.hosts[0].Core.Status().Voters) == 1 {
			if writes, _ := w.hosts[1].Waits(); writes == 0 {
				break
			}
			w.hosts[1].Sync(1)
			w.touched(1)
			w.run(nil)
		}
		w.restartWith(b)
		w.dry = 0
		w.settle(a|b, "after the crash")
		w.expect(w.hosts[0].Core.OpenEpoch() != 0, "no epoch opens: %s", w.hosts[0].Core.Status().Problem)
		if w.wrong != "" {
			t.Fatalf("seed %d: %s", seed, w.wrong)
		}
	}
}

// The new voters d and e hear the Durables of the old ones late. These vanish as soon as the change is done.
func TestServiceInMemoryNeedsNoRemovedVoters(t *testing.T) {
	for seed := range uint64(60) {
		w := newWorld(5*seed+1, 5, a|b|c, true, false) // With these seeds, no site is short of memory.
		w.form(a | b | c | d | e)
		w.quiet("at first")
		change := w.hosts[0].Core.ChangeVoters(w.now, (d | e).ids(), (a | b | c).ids())
		w.touched(0)
		done := func() bool { return change.Done }
		w.unheard = [maxSites]sites{3: b | c, 4: b | c}
		w.run(done)
		w.unheard = [maxSites]sites{}
		w.run(done)
		w.expect(change.Done && change.Err == nil, "the change is done: %v, with the error %v", change.Done, change.Err)

		w.procs[3].in.bag = [maxSites][]*message{} // What is under way is lost.
		for i := range (a | b | c).each {
			w.hosts[i].End(0)
			w.procs[i] = processor{}
		}
		w.form(d | e)
		w.ask(1, 3)
		w.quiet("without the old voters")
		if w.wrong != "" {
			t.Fatalf("seed %d: %s", seed, w.wrong)
		}
	}
}
