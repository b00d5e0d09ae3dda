package client

import (
	"bytes"
	"context"
	"time"

	"stampede/internal/replication/admission"
	"stampede/internal/replication/port"
)

// pendingCall is a command whose result goes to a caller of Call.
type pendingCall struct {
	ticket  admission.Ticket[*pendingCall]
	command []byte      // the caller's memory, until the command has a number
	number  uint64      // 0 while the call is held back
	result  chan []byte // has room for the result, because the caller may have left; closed if the session ends
}

// Call sends a command and waits for its result, which Receive and Results do not return. The calls of several
// goroutines are in flight together. Call blocks like Send, and its command takes the next number when it is sent.
//
// The command is held back while there is no connection, or while the service could not answer it in time. If ctx ends
// meanwhile, it is never sent. Under overload, later calls may go first.
//
// After an error other than ErrTooLarge, the command may have been applied. That of ctx leaves the session as it is, so
// the command may also be applied later, but never after a later command of this Client.
func (c *Client) Call(ctx context.Context, command []byte) ([]byte, error) {
	call, err := c.begin(ctx, command)
	if err != nil {
		return nil, err
	}
	select {
	case data, ok := <-call.result:
		if !ok {
			return nil, c.err // never changes once it is set
		}
		c.unused.Put(call)
		if len(data) < port.BufferBytes {
			data = bytes.Clone(data) // a kept result must not keep the whole buffer in memory
		}
		return data, nil
	case <-ctx.Done():
		c.giveUp(call)
		return nil, c.dialer.withProblem(ctx.Err())
	}
}

// now returns the time in ns since Connect was called.
func (c *Client) now() int64 { return int64(time.Since(c.began)) }

// begin sends a command for Call, or holds it back.
func (c *Client) begin(ctx context.Context, command []byte) (*pendingCall, error) {
	if err := c.checkLength(command); err != nil {
		return nil, err
	}
	if err := ctx.Err(); err != nil {
		return nil, c.dialer.withProblem(err)
	}
	now := c.now()
	call := c.unused.Get().(*pendingCall)
	*call = pendingCall{command: command, result: call.result}
	call.ticket = admission.Ticket[*pendingCall]{Call: call, Began: now, Patient: ctx.Done() == nil}
	if deadline, ok := ctx.Deadline(); ok {
		call.ticket.SetDeadline(int64(deadline.Sub(c.began)))
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.hasRoom() { // Held calls get room first, so a call that waited among them would let Send starve.
		if err := c.wait(ctx, &c.room, c.hasRoom); err != nil {
			return nil, err
		}
		now = c.now()
	}
	if c.held.Len() == 0 && c.takesCalls() && c.held.Fits(now, &call.ticket, len(c.calls)) {
		call.ticket.Admit(now, len(c.calls))
		c.sendCall(call)
	} else {
		c.held.Push(&call.ticket)
		c.admit()
	}
	return call, nil
}

func (c *Client) giveUp(call *pendingCall) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.held.NoteGiveUp(c.now(), &call.ticket)
	c.admit()
}

// takesCalls reports whether a command could be written at once. The caller holds c.mu.
func (c *Client) takesCalls() bool { return !c.searching && c.hasRoom() }

// admit sends the held calls that may go now. The caller holds c.mu.
func (c *Client) admit() {
	if c.held.Len() == 0 {
		return
	}
	for now := c.now(); c.takesCalls(); {
		t := c.held.Pop(now, len(c.calls))
		if t == nil {
			return
		}
		c.sendCall(t.Call)
	}
}

// sendCall gives an admitted call its number. The caller holds c.mu.
func (c *Client) sendCall(call *pendingCall) {
	call.number = c.enqueue(call.command)
	call.command = nil
	c.calls = append(c.calls, call)
}
