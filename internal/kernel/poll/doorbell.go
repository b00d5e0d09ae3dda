// Package poll lets one goroutine, the loop, wait for descriptors to become readable: by spinning, by polling
// the network card, or by sleeping in the Go runtime's poller. A set of descriptors is a bit mask, in which bit i
// stands for descriptor i of a list. Only Doorbell and Alarm exist on other systems than Linux.
package poll

import (
	"sync"
	"sync/atomic"
)

// Doorbell wakes the loop, and makes a system call only if the loop sleeps.
//
// A goroutine that has work for the loop makes the work visible and then calls
// Press. The loop calls Reset, looks for work, and calls PrepareSleep before it
// sleeps. No call of Press is lost. All operations on state happen in one
// order, so for each call of Press one of these is true:
//
//   - It sets rung before the loop calls Reset. The loop looks for work
//     afterwards and finds it.
//   - It sets rung while the loop is awake and has looked already. The state
//     stays, so PrepareSleep returns false, and the loop looks again.
//   - It finds asleep, after PrepareSleep returned true. Then it calls Wake,
//     which ends the loop's sleep, or prevents it if it has not begun yet.
//
// A call that finds rung can return at once, because the loop has yet to leave
// that state and look for work.
//
// If something else wakes the loop in the meantime, the effect of Wake
// remains, and a later sleep ends early without a reason.
type Doorbell struct {
	state  atomic.Uint32
	Wakes  atomic.Uint64 // number of times that the sleeping event loop had to be woken
	Sleeps atomic.Uint64 // number of times that the event loop has slept, or paused to collect packets

	mu     sync.Mutex // keeps Wake from running during or after Close
	closed bool
	Wake   func() // callback that wakes the sleeping event loop
}

// States of a doorbell. Only the loop changes between awake and asleep. Any
// goroutine may change both to rung.
const (
	awake  uint32 = iota // the event loop runs, and no wake-up was requested since it last looked for work
	asleep               // the event loop sleeps or is about to sleep, so a request must wake it
	rung                 // a wake-up was requested, so the event loop must not sleep
	shut                 // closed; requests to wake the event loop are ignored
)

// Press wakes the loop, or prevents its next sleep. It is safe for concurrent
// use.
func (d *Doorbell) Press() {
	for {
		s := d.state.Load()
		if s == rung || s == shut {
			return
		}
		if d.state.CompareAndSwap(s, rung) {
			if s == asleep {
				d.wakeLoop()
			}
			return
		}
	}
}

func (d *Doorbell) wakeLoop() {
	d.Wakes.Add(1)
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.closed {
		d.Wake()
	}
}

// PrepareSleep changes the state to asleep and returns true: the loop may sleep
// now, and must call Reset afterwards. If Press was called since the last
// Reset, the loop must look for work instead: then PrepareSleep changes the
// state to awake and returns false.
func (d *Doorbell) PrepareSleep() bool {
	if d.state.CompareAndSwap(awake, asleep) {
		return true
	}
	d.Reset()
	return false
}

// Reset changes the state to awake. It reports whether Press was called since
// the last Reset, or the doorbell is closed.
func (d *Doorbell) Reset() bool {
	for {
		s := d.state.Load()
		if s == awake || s == shut {
			return s == shut
		}
		if d.state.CompareAndSwap(s, awake) {
			return s == rung
		}
	}
}

// Close makes sure that Wake is not called any more, and then calls free. It
// does so only once, and reports whether this call has done it.
func (d *Doorbell) Close(free func()) bool {
	d.state.Store(shut)
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.closed {
		return false
	}
	d.closed = true
	free()
	return true
}
