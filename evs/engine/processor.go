package engine

import (
	"errors"
	"net/netip"
	"time"

	"stampede/batch"
	"stampede/wire"
)

// Errors of Send, which has then not accepted the message.
var (
	ErrQueueFull = errors.New("engine: the send queue is full: go on with the loop, and send the message again")
	ErrTooLarge  = errors.New("engine: the message is longer than Config.MaxMessageBytes")
)

// Reasons for which a processor ends; see [Processor.Err]. Test for them with errors.Is.
var (
	// ErrLeft is the usual end after Leave: the processor has delivered its own messages, and all members
	// of the last configuration have them. Members that were lost before the call of Leave may lack them.
	ErrLeft = errors.New("engine: the processor leaves or has left the cluster")
	// ErrUnconfirmed is the end after Leave if some member may lack messages: it has not confirmed
	// them in time, or half of the members or more were lost after the call, before all had confirmed them.
	// That member can be this processor, if the program has not taken its events in time.
	ErrUnconfirmed = errors.New("engine: the processor has left, but not all members have confirmed its messages")
	// ErrDuplicateID ends a new processor whose ID another one has been using for 10 seconds.
	ErrDuplicateID = errors.New("engine: another processor has the same Config.ID")
)

// Processor is one participant of a cluster. Its methods never block, and are not safe for
// concurrent use.
type Processor struct{ local *local }

// New returns a processor, which begins to look for the others with its first Step. The error names
// each field of c that is wrong.
//
// With the defaults, a processor reserves about 60 MB, of which it touches what it needs. That grows
// with Config.MaxMessageBytes, Config.Expect and the number of members.
func New(c Config) (*Processor, error) {
	c = c.withDefaults()
	if err := c.check(); err != nil {
		return nil, err
	}
	l, err := newLocal(c)
	if err != nil {
		return nil, err
	}
	return &Processor{local: l}, nil
}

// Self returns this processor, as events name it.
func (p *Processor) Self() Member { return p.local.core.Self() }

// Send queues a message for all members, including this one, and returns its number, which counts
// from 1. The message may be empty, or longer than a datagram. Later Steps send it, in the present
// configuration or, if there is none yet or it ends, in the next one.
//
// The queue is full with 512 KiB, and until then takes a message of any length. If it is full, Send returns
// ErrQueueFull: try again after the next Step. After Leave, Send returns ErrLeft.
func (p *Processor) Send(g Guarantee, message []byte) (number uint64, err error) {
	return p.local.send(g, message)
}

// Receive takes one datagram that has arrived. from is the Config.Address of the processor that has
// sent it. A datagram that is damaged or foreign is dropped, and counted in Stats.
func (p *Processor) Receive(now time.Duration, from netip.AddrPort, datagram []byte) {
	p.ReceiveBatch(now, p.local.copyArrival(unmap(from), datagram))
}

// ReceiveBatch is Receive without a copy, for what sock.Socket.Receive returns. It may change the
// bytes of the arrivals. It may retain their chunks, so the socket and p must belong to one
// goroutine.
func (p *Processor) ReceiveBatch(now time.Duration, arrivals []batch.Received) {
	if p.Err() == nil {
		p.local.core.Receive(p.local.advance(now), arrivals)
	}
}

// Datagram is a datagram to send.
type Datagram struct {
	// To is the Config.Address of the receiver. It can be that of a processor that is not running.
	// Only with Config.Multicast can it be the zero AddrPort, which means all other processors.
	To    netip.AddrPort
	Bytes []byte
}

// Step does what is due, and returns the datagrams to send, often none. It may be called at any
// time, and must be called at the Deadline.
func (p *Processor) Step(now time.Duration) []Datagram {
	out := p.StepBatch(now)
	count, size := 0, 0
	for i := range out.Trains {
		count += out.Trains[i].Count
		size += out.Trains[i].Bytes
	}
	list, memory := make([]Datagram, 0, count), make([]byte, 0, size)
	var parts [4][]byte
	for i := range out.Trains {
		t := &out.Trains[i]
		cutter := out.Cutter(t)
		for range t.Count {
			start := len(memory)
			for _, part := range cutter.Next(parts[:0]) {
				memory = append(memory, part...)
			}
			list = append(list, Datagram{To: t.To, Bytes: memory[start:len(memory):len(memory)]})
		}
	}
	return list
}

// StepBatch is Step without a copy, for sock.Socket.Send. The batch and its bytes belong to p: do not
// change them, and send them before you call p again.
func (p *Processor) StepBatch(now time.Duration) *batch.SendBatch { return p.local.step(now) }

// Deadline returns when the next Step is due. Each other call may change it, so ask directly before
// you wait. If a Step is due at once, Deadline returns the last time that p was given. After the
// end of p it returns the greatest Duration.
func (p *Processor) Deadline() time.Duration { return p.local.deadline() }

// Leave begins to leave the cluster. Go on with the loop until Err returns an error, which takes at
// most about two seconds. The processor sends and delivers the messages that Send has accepted, and
// waits until all members have them. It does not wait for their messages, and gets no event for its
// own end. The others go on at once, without Config.FailureTimeout.
func (p *Processor) Leave() {
	p.local.leaving = true
	p.local.core.IntendToLeave(p.local.sent)
}

// Err returns nil while the processor runs, and then why it has ended: ErrLeft, ErrUnconfirmed or
// ErrDuplicateID. Only a Step ends it. The datagrams of that Step must still be sent, and Events may
// have more events.
func (p *Processor) Err() error { return p.local.err }

// Stats counts what has arrived since New. Look at it if processors do not find each other.
type Stats struct {
	Accepted uint64 // number of received datagrams that were valid and of this cluster
	Refused  uint64 // number of received datagrams dropped as invalid or foreign; with a key, a few are normal when a configuration ends
	Refusal  string // reason why datagrams were refused in the last 10 seconds, if a setting may be the cause; otherwise empty
}

// Stats returns the present counts.
func (p *Processor) Stats() Stats {
	c := p.local.core
	s := Stats{Accepted: c.Stats.Verdicts[wire.OK], Refused: p.local.misaddressed, Refusal: c.Refusal(p.local.now()).Text}
	for v, n := range c.Stats.Verdicts {
		if wire.Verdict(v) != wire.OK {
			s.Refused += n
		}
	}
	return s
}
