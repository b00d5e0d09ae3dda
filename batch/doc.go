// Package batch packs messages into datagrams, and datagrams into batches for sendmmsg.
// It also provides the buffers in which received fragments are joined to messages.
// Only the names that the manual and the examples show, and those that they need, stay compatible (docs/compatibility.md).
//
// A program that only sends and receives datagrams with package sock needs two
// types: [SendBatch], which it fills with [SendBatch.AddParts], and [Received], which it
// reads with [Received.Datagrams]. [Packer] and [Unpacker] add messages that are smaller
// or larger than a datagram. The rest serves Stampede's protocol.
//
// The package starts no goroutines and uses no locks, clocks or sockets. No
// type is safe for concurrent use. The caller provides all memory for data when
// it creates an [Arena], a [Pool] or a [Queue]. If that memory is exhausted, calls
// return nil or [ErrFull]; they never allocate more and never block. An Unpacker
// allocates up to its limit. In steady state no call allocates.
//
// # Messages over a socket
//
// The sender appends messages, and flushes when it has no more or the packer is full:
//
//	packer := batch.NewPacker(batch.PackerConfig{DatagramBytes: 1400, WholeMessages: true},
//		batch.NewArena(make([]byte, 1<<20)))
//	out := s.NewBatch()
//	for _, m := range messages {
//		_, err := packer.Append(&batch.Message{}, [][]byte{m})
//		if err == batch.ErrFull {
//			if err = packer.Flush(out, to, s.Send); err == nil {
//				_, err = packer.Append(&batch.Message{}, [][]byte{m})
//			}
//		}
//		if err != nil {
//			return err
//		}
//	}
//	return packer.Flush(out, to, s.Send)
//
// The receiver has one Unpacker for each sender, and gives it each datagram:
//
//	for d := range packet.Datagrams() {
//		err := unpacker.Unpack(d, func(m wire.Message) { fmt.Println(m.Number, m.Body) })
//		if err != nil {
//			log.Print(err) // the next datagram may be fine
//		}
//	}
//
// Each datagram has a header of 72 bytes, and each message one of 8. Nothing repeats
// a lost datagram. A flush sends all at once: if that is more than the receiver's buffer holds,
// flush earlier and pause.
//
// # Ownership of memory
//
// After [Packer.Append] has copied a message, its memory changes owners:
//
//	sending:   Arena → Packer → Pop → SendBatch, history → Release → Arena
//	receiving: Arena → receive ring → Received → history, application → Release → Arena
//
// An Arena consists of chunks of 64 KiB. A [Chunk] contains many datagrams and
// counts the references to it. When the last one is released, the chunk returns
// to its arena. A [Slab] copies small datagrams together, so that a kept datagram
// of 100 bytes does not occupy a whole chunk. A Pool provides contiguous buffers
// for messages that arrive in fragments.
//
// In builds with the race detector or the tag "invariants", released memory is
// overwritten, so that code that uses it too late fails at once.
//
// # Packing
//
// A Packer fills each datagram with messages. It divides a message that does
// not fit into fragments, which fill the rest of this datagram and the next
// ones. If the rest is too small for a useful fragment (at most one sixteenth
// of the datagram), it is padded with zeros. So all waiting datagrams but the
// last have the full size and are adjacent in memory, and the kernel reads a
// GSO batch of them as one piece.
//
// There is no timer. When only the open datagram is left, Pop closes it. So a
// single message is sent at once, and a busy sender fills its datagrams.
//
// At any place in the stream at most one message is incomplete, and messages
// are completed in the order of their numbers. Datagram.LastComplete is the
// number of the last complete one.
//
// With compression, messages of one guarantee wait until there are 64 KiB of
// them, or until nothing else waits. They are compressed to one batch, which is
// divided into fragments like a large message. A message of more than 32 KiB is
// compressed alone. If compression saves less than one sixteenth, or if there
// are less than 512 bytes, the messages are sent uncompressed.
//
// # When the configuration changes
//
// A Packer serves one configuration of the cluster; a Queue serves all of them,
// one after the other. When a configuration begins, [Queue.Repack] takes all
// messages that were not sent completely and packs them for the new size of
// datagrams, under their old numbers. In this example, message 8 has two
// fragments, and only the first was popped and sent:
//
//	old datagrams:  | 7 | 8 (first half) |   | 8 (second half), 9 | 10 | 11 |
//	                  popped                   waiting
//	new datagrams:  | group sets, 8 | 9, 10 | 11 |
//
// Members that received only the first half of message 8 cannot deliver it. So
// the new configuration gets the whole message. For this the queue keeps a
// reference to the popped fragments of a message until its last fragment is
// popped. Compressed messages stay compressed, and lent messages are copied.
package batch
