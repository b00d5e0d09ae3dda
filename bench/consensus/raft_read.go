package main

import (
	"context"
	"sync"

	"github.com/hashicorp/raft"
)

// leaderReads makes linearizable reads at the leader. They write nothing to the log, and fail at a follower.
//
// A read need not wait for the commit index to be applied: all commands and reads are answered from the leader's state
// machine, so that has all that any caller has seen. Only a new leader must first apply the commands of earlier terms.
//
// VerifyLeader also counts replies to requests that were sent before it was called. A deposed leader can pass that
// check, so a read also waits until a majority has answered later requests.
type leaderReads struct {
	raft      *raft.Raft
	transport *confirmingTransport
	stopped   context.Context // ends a verification, which must outlast the read that has begun it
	stop      context.CancelFunc

	mu   sync.Mutex
	next *outcome // the verification that has not begun, and that new reads may therefore share; nil = none

	verifying sync.Mutex // held during a verification
	readyTerm uint64     // latest term in which this server has applied all commands of earlier terms
}

func newLeaderReads(r *raft.Raft, transport *confirmingTransport) *leaderReads {
	stopped, stop := context.WithCancel(context.Background())
	return &leaderReads{raft: r, transport: transport, stopped: stopped, stop: stop}
}

// Read calls f after a verification that began after the call. The first read that needs a verification makes it itself,
// so that a single caller without a deadline pays for no further goroutine.
func (l *leaderReads) Read(ctx context.Context, f func()) error {
	l.mu.Lock()
	isFirst := l.next == nil
	if isFirst {
		l.next = new(newOutcome())
	}
	v := l.next
	l.mu.Unlock()

	if isFirst {
		if hasDeadline(ctx) {
			go l.verifyNext(l.stopped, v)
		} else {
			l.verifyNext(ctx, v)
		}
	}
	err := v.wait(ctx)
	if err == nil {
		f()
	}
	return err
}

// verifyNext makes the verification v, which takes further reads until the one before has ended.
func (l *leaderReads) verifyNext(ctx context.Context, v *outcome) {
	l.verifying.Lock()
	defer l.verifying.Unlock()
	l.mu.Lock()
	l.next = nil
	l.mu.Unlock()
	v.set(l.verify(ctx))
}

// verify checks that this server still leads.
func (l *leaderReads) verify(ctx context.Context) error {
	term := l.raft.CurrentTerm()
	verdict := l.transport.confirm(term)
	if err := l.raft.VerifyLeader().Error(); err != nil { // It makes the library send a request to each follower.
		return err
	}
	select {
	case err := <-verdict:
		if err != nil {
			return err
		}
	case <-ctx.Done():
		return ctx.Err()
	}
	if term != l.readyTerm {
		if err := l.raft.Barrier(0).Error(); err != nil {
			return err
		}
		l.readyTerm = term
	}
	return nil
}
