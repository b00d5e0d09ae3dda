package replication

import (
	"cmp"
	"encoding/binary"
)

// outbox collects what the parts of a Core have to say until the next Take: messages, or why the replica must end.
type outbox struct {
	lineage  uint64 // history in whose name messages are sent and accepted: see exchange.enter
	messages []Message
	failed   error
	heads    Slab[byte]
}

func (o *outbox) setLineage(lineage uint64) { o.lineage = lineage }
func (o *outbox) fail(err error)            { o.failed = cmp.Or(o.failed, err) }

// head begins a message.
func (o *outbox) head(kind messageKind) []byte {
	b := o.heads.Make(48, SmallBlock)
	if kind >= turnMessage {
		b = append(b, 0)
	}
	return binary.LittleEndian.AppendUint64(append(b, byte(kind)), o.lineage)
}

// send queues a message. The caller may add a Body or a Part before the next one is sent.
func (o *outbox) send(kind messageKind, to uint32, fields interface{ append([]byte) []byte }) *Message {
	return o.sendWith(kind, to, fields.append)
}

// sendWith is send for frequent messages. Unlike an interface, a function does not move the fields to the heap.
func (o *outbox) sendWith(kind messageKind, to uint32, appendFields func([]byte) []byte) *Message {
	o.messages = append(o.messages, Message{Guarantee: kind.guarantee(), To: to, Head: appendFields(o.head(kind))})
	return &o.messages[len(o.messages)-1]
}

func (o *outbox) take(to *Output) { to.Messages = drain(to.Messages, &o.messages) }

// drain moves all elements of from to the end of list. from keeps its memory.
func drain[T any](list []T, from *[]T) []T {
	list = append(list, *from...)
	clear(*from)
	*from = (*from)[:0]
	return list
}
