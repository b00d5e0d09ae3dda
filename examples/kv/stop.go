package main

import (
	"context"
	"time"
)

// If a connection ends in the middle of a pipeline, libraries repeat all of it at another replica, also the commands that
// have taken effect. The protocol does not mark the end of a pipeline. The only sign is that the client falls silent while
// it lacks replies. So a stopping server serves each client until that happens, and then closes the connection. Later
// commands get neither an effect nor a reply, and are safe to repeat.
//
// The server waits for the silence before a batch takes effect. If it held back the replies instead, a client with a short
// timeout would repeat even a single command that has taken effect.

const (
	// stopPause is how long a client must be silent before its pipeline counts as complete. It is longer than TCP needs
	// for a retransmission, and is no round number, because those are the timeouts of clients.
	stopPause = 350 * time.Millisecond
	// stopLimit is how long a stop serves clients that never pause. It leaves two of the five seconds of a stop for their
	// last commands.
	stopLimit = 3 * time.Second
)

// drain waits until the pipelines that have begun are answered, or ctx ends. s.stopping must have ended.
func (s *server) drain(ctx context.Context) {
	limit := time.AfterFunc(stopLimit, func() { s.cutOff.Store(true) })
	defer limit.Stop()
	for s.owesReplies() && ctx.Err() == nil {
		time.Sleep(10 * time.Millisecond)
	}
}

// owesReplies reports whether the end of the process could cost a client a reply. A client that was cut off still sends,
// and the kernel discards the replies in a socket that is closed with unread input, so finish must return first.
func (s *server) owesReplies() bool {
	return s.working.Load() > 0 || s.unsent.Load() > 0 || s.cutOff.Load() && s.clients.Load() > 0
}

// pause returns the silence that ends a pipeline. It is shorter if -timeout says that clients are impatient.
func (s *server) pause() time.Duration { return min(stopPause, s.timeout/4) }

// limitSilence makes reads fail after a pause, so that a stop also ends idle connections.
func (c *conn) limitSilence() { c.SetReadDeadline(time.Now().Add(c.pause())) }

// sendsOn reports whether a stopping server must go on serving this client, because more input comes within some time.
// hasMore says whether further input has been read.
func (c *conn) sendsOn(hasMore bool, within time.Duration) bool {
	end := time.Now().Add(within)
	for delay := time.Millisecond; ; delay *= 2 {
		left := time.Until(end) // This precedes the test for input, so a stall of this process does not count as silence.
		if hasMore || c.hasInput() {
			return !c.cutOff.Load()
		}
		if left <= 0 {
			return false
		}
		time.Sleep(min(delay, left))
	}
}
