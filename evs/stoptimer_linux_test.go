package evs_test

import (
	"os"
	"os/exec"
	"runtime"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"stampede/internal/testkit/testenv"
)

// A program stops the world again and again while another goroutine enters system calls that return only
// after the stop. Without stopTimer, some stop lasts 60 s. The program is a
// process of its own, because any timer of another test would end such a stop.
func TestBlockingCallsDoNotProlongAStop(t *testing.T) {
	testenv.Real(t)
	testenv.NotShort(t)
	const inChild = "EVS_TEST_STOPS"
	if os.Getenv(inChild) == "" {
		t.Parallel()
		c := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$", "-test.v")
		c.Env = append(os.Environ(), inChild+"=1", "GOMAXPROCS=4")
		keepToOneCPU(t)
		out, err := c.CombinedOutput()
		t.Logf("%s", out)
		must(t, err)
		return
	}
	p, err := start(t.Context(), configs(t, 1, unicast)[0]) // testContext has a timer
	must(t, err)
	defer p.Close()
	p.StopWatcher() // Its ticker would end each such stop after a second.

	const futexWait, futexWake = 128, 129 // of a private futex
	var blocks atomic.Uint32
	var ended atomic.Bool
	futex := func(op uintptr) {
		syscall.Syscall6(syscall.SYS_FUTEX, uintptr(unsafe.Pointer(&blocks)), op, 1, 0, 0, 0)
	}
	var wg sync.WaitGroup
	wg.Go(func() {
		synctest.Test(t, func(*testing.T) { // in a bubble, the critical part of entering a system call is longer
			for !ended.Load() {
				futex(futexWait) // returns at once while blocks is 0
			}
		})
	})
	var stats runtime.MemStats
	var longest time.Duration
	rounds := 0
	for end := time.Now().Add(3 * time.Second); rounds < 3000 && time.Now().Before(end); rounds++ {
		pause := syscall.NsecToTimespec(20_000)
		syscall.Nanosleep(&pause, nil) // time.Sleep has a timer
		blocks.Store(1)
		began := time.Now()
		runtime.ReadMemStats(&stats)
		longest = max(longest, time.Since(began))
		blocks.Store(0)
		futex(futexWake)
	}
	ended.Store(true)
	wg.Wait()
	t.Logf("the longest of %d stops took %v", rounds, longest)
	if longest > 50*time.Second {
		t.Error("a stop has waited for a system call")
	}
}

// keepToOneCPU confines this goroutine, and the processes that it starts, to one CPU. There, each thread that wakes up
// interrupts the other at a random instruction. With a CPU each, a stop almost never begins at the critical one.
func keepToOneCPU(t *testing.T) {
	runtime.LockOSThread() // The thread ends with the test.
	var allowed, one unix.CPUSet
	must(t, unix.SchedGetaffinity(0, &allowed))
	for cpu := 0; one.Count() == 0; cpu++ {
		if allowed.IsSet(cpu) {
			one.Set(cpu)
		}
	}
	must(t, unix.SchedSetaffinity(0, &one))
}
