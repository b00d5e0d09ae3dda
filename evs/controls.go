package evs

import (
	"context"
	"encoding/binary"
	"sync"

	"stampede/internal/protocol/core"
	"stampede/order"
)

// A control message is a message from a processor itself to all members of its configuration.
// Each member acts on it in its loop, at the place of the message in the agreed order. For
// example, these messages make three processors change their key:
//
//	m1 (a program)   "seal with key 5fbf2c8a" (control)   m2 (a program)
//
// Every processor delivers m1, changes the key, and delivers m2.
//
// Programs cannot send or receive control messages, because these have no group and come from
// handle 0, which does not exist. wire.Fragment.Control says how they travel.
//
//	u8 kind | u32 request | body
//
// Those of the kind controlGroups are of another form: u8 kind | groups.Announcement.
type controlKind byte

// Kinds of control messages. Receivers ignore those that they do not know.
const (
	controlKeys   controlKind = 1 // control message that changes the cluster's encryption keys; its body is a keyChange
	controlGroups             = controlKind(core.ControlGroups)
)

const controlOverhead = 5 // header bytes of a control message: its kind and its request number

// controls is what a processor needs to send control messages, and to act on them. Processor.mu
// guards last and waiting.
type controls struct {
	sender  *local // internal handle with ID 0, through which the processor sends its control messages
	last    uint32 // request number of the latest control message that this processor has sent
	waiting map[uint32]chan error

	callsMu sync.Mutex // guards the queued calls; separate from Processor.mu, so that many callers do not delay the event loop
	calls   []func()   // functions that are queued to run on the event loop; see callInLoop
}

func (c *controls) init(p *Processor) {
	c.sender, c.waiting = &local{p: p}, map[uint32]chan error{}
}

// agree sends a control message, and waits until this processor has acted on it. It returns the
// error of that action. If ctx ends first, the members may still act on the message.
func (p *Processor) agree(ctx context.Context, kind controlKind, body []byte) error {
	if p.onLoop() {
		return ErrServing
	}
	c, done := &p.controls, make(chan error, 1)
	p.mu.Lock()
	c.last++
	request := c.last
	c.waiting[request] = done
	p.mu.Unlock()
	defer func() {
		p.mu.Lock()
		delete(c.waiting, request)
		p.mu.Unlock()
	}()
	message := binary.LittleEndian.AppendUint32([]byte{byte(kind)}, request)
	if _, err := c.sender.mcast(ctx, options{wait: true}, Safe, nil, [][]byte{message, body}); err != nil {
		return err
	}
	p.recallLoop()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	case <-p.done:
		return p.gone()
	}
}

// act does what a control message says. It returns how much work that was, like a number of offers (see
// offersPerPass). The loop calls it with p.mu held.
func (p *Processor) act(d *order.Delivery) (work int) {
	m := d.Message
	if controlKind(m[0]) == controlGroups {
		return p.applyGroups(d)
	}
	if len(m) < controlOverhead {
		return 0
	}
	var err error
	switch body := m[controlOverhead:]; controlKind(m[0]) {
	case controlKeys:
		err = p.changeKeys(body)
	}
	if p.view.members[d.Member] != p.self {
		return 0
	}
	if done := p.controls.waiting[binary.LittleEndian.Uint32(m[1:])]; done != nil {
		done <- err
	}
	return 0
}

// callInLoop makes the loop call f with p.mu held, and waits until it has. Before Start it
// blocks. If it returns an error, the loop may still call f.
func (p *Processor) callInLoop(ctx context.Context, f func()) error {
	if p.onLoop() {
		return ErrServing
	}
	called := make(chan struct{})
	p.requestCall(func() { f(); close(called) })
	p.recallLoop()
	select {
	case <-called:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	case <-p.done:
		return p.gone()
	}
}

// requestCall is callInLoop without waiting.
func (p *Processor) requestCall(f func()) {
	c := &p.controls
	c.callsMu.Lock()
	c.calls = append(c.calls, f)
	c.callsMu.Unlock()
	p.wakeIfRunning()
}

// wakeIfRunning is wake for callers that may outlive the processor.
func (p *Processor) wakeIfRunning() {
	select {
	case <-p.done: // the network is closed
	default:
		p.wake()
	}
}

// runCalls calls the functions of callInLoop. The loop calls it with p.mu held.
func (p *Processor) runCalls() {
	c := &p.controls
	c.callsMu.Lock()
	calls := c.calls
	c.calls = nil
	c.callsMu.Unlock()
	for _, f := range calls {
		f()
	}
}
