package main

import (
	"context"
	"slices"
	"sync"

	"github.com/hashicorp/raft"
)

// packsInFlight lets the leader write one entry while the one before is replicated. With more, the entries are smaller.
const packsInFlight = 2

// packer puts the commands of concurrent callers into one log entry. A lone command is submitted at once.
type packer struct {
	commit   func(entry []byte) error
	inFlight chan struct{} // has an element for each entry that is being committed

	mu      sync.Mutex
	filling *pack // the entry that still takes commands; nil = none
}

// pack is a log entry for which the callers of its commands wait.
type pack struct {
	outcome
	data []byte
}

func newPacker(commit func(entry []byte) error) *packer {
	return &packer{commit: commit, inFlight: make(chan struct{}, packsInFlight)}
}

// do returns when the command is committed and applied. The caller that begins an entry also submits it.
func (k *packer) do(ctx context.Context, command []byte) error {
	k.mu.Lock()
	isFirst := k.filling == nil || len(k.filling.data) >= raft.SuggestedMaxDataSize
	if isFirst {
		k.filling = &pack{outcome: newOutcome()}
	}
	p := k.filling
	p.data = append(p.data, command...)
	k.mu.Unlock()
	if isFirst {
		p.produce(ctx, func() error { return k.submit(p) })
	}
	return p.wait(ctx)
}

func (k *packer) submit(p *pack) error {
	k.inFlight <- struct{}{}
	k.mu.Lock()
	if k.filling == p {
		k.filling = nil
	}
	k.mu.Unlock()
	err := k.commit(p.data)
	<-k.inFlight
	return err
}

// unpacking returns a machine that applies each command of a packed entry to m. The commands of a run have one size and
// no results, so they need no framing.
func unpacking(m machine, size int) machine {
	return func(entry []byte) []byte {
		for command := range slices.Chunk(entry, size) {
			m(command)
		}
		return nil
	}
}
