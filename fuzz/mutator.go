package fuzz

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"

	"stampede/wire"
)

// Mutate returns a conversation with one to three changes by a Mutator. It does not modify its argument.
func Mutate(r *rand.Rand, conversation []Packet) (changed []Packet) {
	chosen := r.Perm(len(conversation))[:min(1+r.IntN(3), len(conversation))]
	var m Mutator
	for i, p := range conversation {
		if slices.Contains(chosen, i) {
			changed = append(changed, m.Change(r, p)...)
		} else {
			changed = append(changed, m.Pass(p)...)
		}
	}
	return changed
}

// Mutator changes a conversation while it goes on, as a proxy between live processors would. Give each packet to Pass
// or to Change, and send what they return. They keep the packet's bytes, and do not modify them. The zero Mutator is
// ready to use.
type Mutator struct {
	history []Packet // the latest packets as they were before any change, oldest first
	delayed []delayedPacket
	lasting lastingChange
	editor  editor
}

// maxRecent is the number of earlier packets from which a change may take values.
const maxRecent = 32

// The values of Packet.Change for a packet whose bytes are as they were sent.
const (
	delayed         = "delayed"
	repeated        = "repeated"
	repeatedInstead = "repeated in place of a later one"
)

type delayedPacket struct {
	Packet
	wait int // number of packets that must still overtake this one
}

// lastingChange is a change that is also made in the next datagrams of a kind. So the fragments of a message, or
// successive Acks, agree in a wrong value.
type lastingChange struct {
	kind   wire.Kind
	left   int          // number of datagrams that the change will still affect
	change *fieldChange // the edit to repeat; if nil, the datagrams are dropped
}

// Pass returns what to send in place of p: p itself, unless an earlier change affects it.
func (m *Mutator) Pass(p Packet) []Packet { return m.appendPass(nil, p) }

// appendPass appends the result of Pass to dst.
func (m *Mutator) appendPass(dst []Packet, p Packet) []Packet {
	out := p
	if l := &m.lasting; l.left > 0 && kindOf(p.Bytes) == l.kind {
		l.left--
		if l.change == nil {
			return m.advance(p, dst...)
		}
		out.Bytes, out.Change = l.change.apply(p.Bytes)
	}
	return m.advance(p, append(dst, out)...)
}

// Change is like Pass, but drops, repeats, delays or edits p. An edit sets a field to a boundary or to a value from
// an earlier datagram, or changes a list, a size or compressed contents. Most edited datagrams are valid by themselves.
func (m *Mutator) Change(r *rand.Rand, p Packet) []Packet {
	switch r.IntN(20) {
	case 0:
		m.lasting = lastingChange{kind: kindOf(p.Bytes), left: oneOf(r, 0, r.IntN(8))}
		return m.advance(p)
	case 1:
		m.delay(r, p, delayed)
		return m.advance(p)
	case 2:
		m.delay(r, p, repeated)
		return m.advance(p, p)
	case 3:
		earlier := m.neighbour(r, p)
		earlier.Change = repeatedInstead
		return m.advance(p, earlier)
	}
	edited, field := m.edit(r, p)
	switch r.IntN(8) {
	case 0:
		return m.advance(p, edited, p)
	case 1:
		m.delay(r, edited, edited.Change)
		return m.advance(p, p)
	case 2, 3:
		if field != nil {
			m.lasting = lastingChange{kindOf(p.Bytes), 1 + r.IntN(4), field}
		}
	case 4:
		if field != nil && r.IntN(16) == 0 {
			return m.advance(p, append(series(p, *field, oneOf(r, 4, 10, 70)), p)...)
		}
	}
	return m.advance(p, edited)
}

// advance notes that p has passed, and appends the delayed packets that are due to out.
func (m *Mutator) advance(p Packet, out ...Packet) []Packet {
	if len(m.history) == 2*maxRecent {
		m.history = slices.Delete(m.history, 0, maxRecent)
	}
	m.history = append(m.history, p)
	waiting := m.delayed[:0]
	for _, d := range m.delayed {
		if d.wait == 0 {
			out = append(out, d.Packet)
		} else {
			waiting = append(waiting, delayedPacket{d.Packet, d.wait - 1})
		}
	}
	m.delayed = waiting
	return out
}

func (m *Mutator) delay(r *rand.Rand, p Packet, change string) {
	p.Change = change
	m.delayed = append(m.delayed, delayedPacket{p, oneOf(r, 0, 1, 1, 2, r.IntN(16))})
}

// neighbour returns a recent packet, mostly of the same kind as p.
func (m *Mutator) neighbour(r *rand.Rand, p Packet) Packet {
	recent := m.history[max(len(m.history)-maxRecent, 0):]
	for _, earlier := range slices.Backward(recent) {
		if kindOf(earlier.Bytes) == kindOf(p.Bytes) && r.IntN(2) == 0 {
			return earlier
		}
	}
	if len(recent) == 0 {
		return p
	}
	return oneOf(r, recent...)
}

// edit returns p with one or two edits, and the change of a field if that was the last one. It tries a few times to
// keep the datagram valid, because an invalid one only has the effect of a loss.
func (m *Mutator) edit(r *rand.Rand, p Packet) (edited Packet, field *fieldChange) {
	edited = p
	if len(p.Bytes) < wire.HeaderBytes {
		return edited, nil
	}
	v := wire.Validator{Cluster: headerOf(p.Bytes).Cluster}
	neighbour := m.neighbour(r, p).Bytes
	original := newBender(r, p.Bytes)
	for range 3 {
		edited.Bytes, edited.Change, field = m.editor.edit(original.clone(), neighbour)
		if r.IntN(4) == 0 {
			first := edited.Change
			edited.Bytes, edited.Change, field = m.editor.edit(newBender(r, edited.Bytes), neighbour)
			edited.Change = first + "; " + edited.Change
		}
		if v.Check(edited.Bytes, new(wire.Header)) == wire.OK && !bytes.Equal(edited.Bytes, p.Bytes) {
			break
		}
	}
	return edited, field
}

// series returns n copies of p in which a field counts up, to fill the receiver's tables.
func series(p Packet, c fieldChange, n int) (all []Packet) {
	x := newBender(nil, p.Bytes)
	at := x.find(c.name, c.old)
	if at == nil {
		return nil
	}
	p.Change = fmt.Sprintf("%v counts up from %d", c.name, c.value)
	for i := range uint64(n) {
		p.Bytes = withNumber(x.b, at.node, c.value+i)
		all = append(all, p)
	}
	return all
}
