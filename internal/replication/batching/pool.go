package batching

// A pool shares the room for unanswered batches among lanes, which take turns. Each kind of source has its own, so that
// outside clients cannot hold up the replica's own program.
type pool[T any] struct {
	limited      bool       // whether poolBatches and poolBytes apply
	due, filling []*Lane[T] // the lanes in these states, in the order of their turns

	batches, bytes int  // number and size of the submitted batches without an answer
	commands       int  // number of submitted requests without an answer
	waiting        int  // number of requests that are not submitted
	staysPaced     bool // whether the pool was saturated, and still has many requests
}

const (
	callerPool = iota // needs no limit for its memory, because each caller waits for its command
	streamPool
	clientPool
	numPools
)

// pool returns the index of the pool for lanes of this kind.
func (k Kind) pool() int {
	switch k {
	case Stream:
		return streamPool
	case Client:
		return clientPool
	}
	return callerPool
}

const (
	// poolBatches and poolBytes limit the unanswered batches of all streams, and those of all outside clients.
	poolBatches = 1024
	poolBytes   = 8 << 20
	// earlyBatches is the number of batches under way below which another one is submitted early.
	earlyBatches = 16
	// earlyBytes is the same limit in bytes. With more under way, larger batches gain more than an early start.
	earlyBytes = BatchBytes / 4
	// diskBytes is the size of the batches under way up to which those that wait for the disks leave the window.
	diskBytes = 4 << 20
)

// queue returns the list of the lanes in a state, or nil if the pool keeps none.
func (p *pool[T]) queue(state laneState) *[]*Lane[T] {
	switch state {
	case due:
		return &p.due
	case filling:
		return &p.filling
	}
	return nil
}

// next returns the lane whose turn it is, or why its due and filling lanes wait.
func (p *pool[T]) next(core Core) (*Lane[T], Reason) {
	switch {
	case len(p.due)+len(p.filling) == 0:
		return nil, None
	case p.limited && (p.batches >= poolBatches || p.bytes >= poolBytes):
		return nil, Pool
	case len(p.due) > 0:
		return p.due[0], None
	case p.filling[0].kind != Reads && core.HasBacklog():
		return nil, Backlog
	case p.batches >= earlyBatches || p.bytes >= earlyBytes:
		return nil, Fill
	}
	return p.filling[0], None
}

// overlapsSync reports whether an ordered batch leaves the window while it waits for the disks. So the network carries
// the batches for the next sync during the present one. A larger window would do that too, but would lengthen the queue
// of a slow network. Outside clients keep few batches in any case.
func (p *pool[T]) overlapsSync(b *Batch[T]) bool {
	return b.Kind() != Client && b.bytes >= BatchBytes/2 && p.bytes < diskBytes
}
