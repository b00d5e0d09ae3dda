package main

import (
	"slices"
	"sync"

	"github.com/hashicorp/raft"
)

// confirmingTransport is a transport that tells when a majority has answered requests that were sent after some moment.
type confirmingTransport struct {
	*raft.NetworkTransport
	needed int // number of followers that make a majority with the leader

	mu      sync.Mutex
	pending *confirmation // nil if none waits for its verdict
}

// confirmation collects the followers that are still in the leader's term.
type confirmation struct {
	term      uint64
	followers []raft.ServerID
	verdict   chan error
}

// confirm returns a channel that gets nil when a majority has answered later requests in the given term, or an error if
// a follower is in a later term. It abandons any earlier confirmation.
func (t *confirmingTransport) confirm(term uint64) <-chan error {
	t.mu.Lock()
	defer t.mu.Unlock()
	verdict := make(chan error, 1)
	t.pending = &confirmation{term: term, verdict: verdict}
	if t.needed == 0 {
		t.decide(nil)
	}
	return verdict
}

// AppendEntries implements raft.Transport. A reply counts only for the confirmation that was pending before its request.
func (t *confirmingTransport) AppendEntries(id raft.ServerID, to raft.ServerAddress, request *raft.AppendEntriesRequest, reply *raft.AppendEntriesResponse) error {
	t.mu.Lock()
	c := t.pending
	t.mu.Unlock()
	if err := t.NetworkTransport.AppendEntries(id, to, request, reply); err != nil || c == nil {
		return err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	switch {
	case c != t.pending:
	case reply.Term > c.term:
		t.decide(raft.ErrNotLeader)
	case !slices.Contains(c.followers, id):
		c.followers = append(c.followers, id)
		if len(c.followers) == t.needed {
			t.decide(nil)
		}
	}
	return nil
}

// decide ends the pending confirmation. The caller holds mu.
func (t *confirmingTransport) decide(verdict error) {
	t.pending.verdict <- verdict
	t.pending = nil
}
