//go:build !exported

package replica

import (
	"context"
	"net"
	"sync"
	"testing"
	"time"

	"stampede/internal/replication"
)

// The tests in package replica_test use replicas as programs do. A file there that needs more of
// them finds it here, and has the build constraint !exported, as in package evs.

// Tests change these:
var (
	LogBytes   = &logBytes
	TrailBytes = &trailBytes
)

// LongestCommand returns how many bytes a command can have.
func (r *Replica) LongestCommand() int { return r.longest }

// SetNoWait changes Options.NoWait.
func (r *Replica) SetNoWait(noWait bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.noWait = noWait
}

// BreakDisk makes each later write fail.
func (r *Replica) BreakDisk() {
	r.lockIdleDisk()
	defer r.mu.Unlock()
	r.disk.store.Close()
}

// StorePart stores a part of a snapshot now. It calls stored before the replica can remove the part.
func (r *Replica) StorePart(p replication.Part, stored func(error)) {
	r.lockIdleDisk()
	defer r.mu.Unlock()
	stored(r.disk.append(&p))
}

// lockIdleDisk locks r.mu at a moment when the goroutine that writes does not use the journal.
func (r *Replica) lockIdleDisk() {
	for r.mu.Lock(); r.disk.busy != 0; r.mu.Lock() {
		r.mu.Unlock()
		time.Sleep(time.Millisecond)
	}
}

// ReceivePart does what a replica does that has received a part of a snapshot.
func (r *Replica) ReceivePart(p replication.Part) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.disk.add(&replication.Output{Parts: []replication.Part{p}})
}

// HangDisk makes it look as if the disk had not finished a write since the replica was opened, until the next write.
func (r *Replica) HangDisk() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.disk.busy = 1
}

// DialWith returns a function like Dial, with the Access of allow. The end of the test waits for its connections.
func (r *Replica) DialWith(t *testing.T, allow func(net.Conn) Access) func(context.Context, string) (net.Conn, error) {
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	return func(context.Context, string) (net.Conn, error) {
		if err := r.stopped.Err(); err != nil {
			return nil, err
		}
		near, far := net.Pipe()
		running.Go(r.admit(r.stopped, far, allow))
		return near, nil
	}
}
