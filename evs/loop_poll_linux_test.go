package evs_test

import (
	"os"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"testing"
	"time"

	"stampede/evs"
	"stampede/internal/testkit/testenv"
)

// eventfds returns how many eventfd descriptors the process has.
func eventfds(t *testing.T) (n int) {
	paths, err := filepath.Glob("/proc/self/fd/*")
	must(t, err)
	for _, path := range paths {
		if target, _ := os.Readlink(path); target == "anon_inode:[eventfd]" {
			n++
		}
	}
	return n
}

// Spinning on the only P opens a descriptor. Close must not leave it to the garbage collector, which
// seldom runs in a program that allocates little.
func TestSpinningLeavesNoDescriptor(t *testing.T) {
	testenv.Real(t)
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	defer debug.SetGCPercent(debug.SetGCPercent(-1))
	before := eventfds(t)
	cs := configs(t, 1, unicast)
	cs[0].Socket.Wait = evs.WaitSpin
	p := open(t, cs)[0]
	time.Sleep(10 * time.Millisecond) // the loop spins
	handles := make([]*evs.Handle, 2)
	for i := range handles {
		var err error
		handles[i], err = p.Handle(evs.HandleOptions{})
		must(t, err)
		_, err = handles[i].Poll(nil)
		must(t, err)
	}
	must(t, handles[0].Close())
	must(t, p.Close())
	if after := eventfds(t); after > before {
		t.Errorf("%d eventfd descriptors before New, %d after Close", before, after)
	}
}
