package sim

import (
	"time"

	"stampede/internal/replication"
	"stampede/wire"
)

// This file has the loads of a service, and its disks. Commands of a size that does not fit into a message are shortened.

// call gives commands to replicas until converge: call 1 2 rate 200 size 64
type call struct {
	IDs  []wire.ProcessorID
	Rate int `after:"rate" range:"1..100000"` // commands per second at each replica, at random times
	Size int `option:"size" range:"0..4194304"`
}

func (c call) run(w *world) {
	for _, n := range w.replicasOf(c.IDs) {
		size := min(c.Size, n.longestCommand())
		w.atRate(c.Rate, func() {
			if n.up && !n.paused {
				a := answer{node: n, due: w.Now, size: size}
				n.replica.Do(size, func() { w.onAnswer.publish(a) })
				w.serve(n)
			}
		})
	}
}

// callers lets callers at replicas give one command after the other until converge: callers 1 2 count 64 size 64
type callers struct {
	IDs   []wire.ProcessorID
	Count int `after:"count" range:"1..10000"` // at each replica
	Size  int `option:"size" range:"0..4194304"`
}

func (c callers) run(w *world) {
	for _, n := range w.replicasOf(c.IDs) {
		size := min(c.Size, n.longestCommand())
		var next func()
		next = func() {
			if w.converged {
				return
			}
			a := answer{node: n, due: w.Now, size: size}
			n.replica.Do(size, func() {
				w.onAnswer.publish(a)
				next()
			})
		}
		w.inEachRun(n, func() {
			for range c.Count {
				next()
			}
		})
	}
}

// stream lets a program at each of these replicas flood a Stream until converge: stream 1 2 size 100000 window 64
type stream struct {
	IDs    []wire.ProcessorID
	Size   int `option:"size" range:"0..4194304"`
	Window int `option:"window" range:"1..65536"` // most commands whose results the program has not taken
}

func (c stream) run(w *world) {
	for _, n := range w.replicasOf(c.IDs) {
		size := min(c.Size, n.longestCommand())
		unreceived := 0
		var fill func()
		fill = func() {
			for ; unreceived < c.Window && !n.replica.StreamFull() && !w.converged; unreceived++ {
				a := answer{node: n, due: w.Now, size: size, flood: true}
				n.replica.Stream(size, func() {
					w.onAnswer.publish(a)
					unreceived--
					fill()
				})
			}
		}
		w.inEachRun(n, func() {
			unreceived = 0
			fill()
		})
	}
}

// readOnce lets somebody read at replicas, for example to see when one has caught up: read 3
type readOnce struct{ IDs []wire.ProcessorID }

func (c readOnce) run(w *world) {
	for _, n := range w.replicasOf(c.IDs) {
		if n.up && !n.paused {
			a := answer{node: n, due: w.Now, read: true}
			n.replica.ReadThen(func() { w.onAnswer.publish(a) })
			w.serve(n)
		}
	}
}

// disk sets the speed of the disks of replicas until converge: disk all sync 10ms rate 80000
//
// Such a disk writes all that waits at once. Without this command, it writes some of it within 2 ms.
type disk struct {
	IDs  []wire.ProcessorID
	Sync time.Duration `after:"sync" range:"1us..10s"`
	Rate int64         `option:"rate" range:"1..100000000"` // kbit/s; 0 = no limit
}

func (c disk) run(w *world) {
	for _, n := range w.replicasOf(c.IDs) {
		n.replica.disk = c
	}
}

// duration returns how long the disk needs for some bytes.
func (c disk) duration(bytes int) int64 {
	if c.Rate == 0 {
		return int64(c.Sync)
	}
	return int64(c.Sync) + int64(bytes)*8_000_000/c.Rate
}

// machine makes state machines fall behind their logs until converge: machine 2 lag 20ms
//
// Before a third of its entries, such a machine pauses for up to that time. Without this command, it needs no time.
type machine struct {
	IDs []wire.ProcessorID
	Lag time.Duration `after:"lag" range:"1us..1s"`
}

func (c machine) run(w *world) {
	for _, n := range w.replicasOf(c.IDs) {
		n.replica.machine = c
	}
}

// replicasOf is nodesOf for commands that need a service.
func (w *world) replicasOf(ids []wire.ProcessorID) []*node {
	if len(w.script.voters) == 0 {
		w.failf("premise", "%q needs a service: declare one before the first start", w.lineText())
		return nil
	}
	return w.nodesOf(ids)
}

// inEachRun calls begin now if the replica of a node runs, and after each of its later starts.
func (w *world) inEachRun(n *node, begin func()) {
	n.replica.loads = append(n.replica.loads, begin)
	if n.up {
		begin()
		w.serve(n)
	}
}

// longestCommand returns the length of the longest command that fits into a message of the node.
func (n *node) longestCommand() int {
	return max(0, int(n.set.Message)-replication.MessageOverhead-replication.BatchOverhead-replication.CommandOverhead)
}
