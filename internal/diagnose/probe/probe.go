// Package probe has the datagrams that test a network, and counts which of them arrive.
//
// Package reach uses them on the ports of a cluster, and package fabric on ports of its own.
// Hosts with different versions test each other, so no field may move or change its meaning.
//
//	0       4         5      6        8       12    13      14     16
//	│ magic │ version │ kind │ length │ check │ way │ flags │ flow │
//	16        24       32   40     48       52        54     55      56
//	│ cluster │ sender │ to │ sent │ number │ entries │ name │ guest │ body and padding
//
// Numbers are little-endian. The check is the CRC-32C of the datagram with 0 in this field.
package probe

import (
	"encoding/binary"
	"hash/crc32"

	"stampede/wire"
)

// HeaderBytes is the length of the header, and of the shortest datagram.
const HeaderBytes = 56

const version = 1

// magic begins like a datagram of package wire, and the kind is where that has its length. So a
// processor that does not know probes drops them for their length, and does not take their sender
// for a processor of another version.
var magic = [4]byte{wire.Version, 'r', 'c', 'h'}

// The old form has another magic, and its kinds begin at 1. It is needed only beside check --reach --shift of release 0.20.0.
var oldMagic = [4]byte{'S', 'r', 'c', 'h'}

const oldKinds = Probe - 1

// Kind is the kind of a datagram.
type Kind uint8

const (
	Probe  Kind = 0xf1 + iota // a test datagram, which its receiver counts
	Echo                      // the answer to a probe; repeats the probe's send time and number (in a flow, the highest received)
	Report                    // a datagram that lists what its sender has received from each other host
)

// Flags qualify a datagram of a flow.
type Flags uint8

const (
	Asks    Flags = 1 << iota // the sender of this probe requests an echo
	Drained                   // the sender of this echo had nothing more to receive: its socket was empty
)

// Header begins each datagram.
type Header struct {
	Kind    Kind
	Way     uint8 // how a probe of package reach was sent: by multicast or unicast, and short, full or in a GSO train (a reach.Way)
	Flags   Flags
	Flow    uint16 // number of the series of probes that the datagram belongs to; distinguishes the series of one sender
	Cluster uint64 // identifier that all hosts of one test share; datagrams with another one are ignored
	Sender  uint64 // identifier of the sending host; never 0
	To      uint64 // identifier of the host that the datagram is meant for; 0 = any host that receives it
	Sent    int64  // time at which the probe was sent, in ns by its sender's clock, or a random challenge; an echo repeats it
	Number  uint32 // sequence number of the probe, from 1; each flow or way of sending is numbered separately
	Entries uint16 // number of entries in the body of a report, one for each host that the reporter has heard
	Name    uint8  // length in bytes of the sender's name, with which the body begins
	Guest   bool   // whether the sender is a running processor that takes part in the test, and not a test program
	Old     bool   // whether the datagram has the magic number and the kind codes of the old form
}

var (
	le         = binary.LittleEndian
	castagnoli = crc32.MakeTable(crc32.Castagnoli)
	noCheck    [4]byte
)

// Put writes h to the beginning of the datagram b, whose body must be complete.
func (h *Header) Put(b []byte) {
	copy(b, magic[:])
	b[4], b[5] = version, byte(h.Kind)
	if h.Old {
		copy(b, oldMagic[:])
		b[5] -= byte(oldKinds)
	}
	le.PutUint16(b[6:], uint16(len(b)))
	le.PutUint32(b[8:], 0)
	b[12], b[13] = h.Way, byte(h.Flags)
	le.PutUint16(b[14:], h.Flow)
	le.PutUint64(b[16:], h.Cluster)
	le.PutUint64(b[24:], h.Sender)
	le.PutUint64(b[32:], h.To)
	le.PutUint64(b[40:], uint64(h.Sent))
	le.PutUint32(b[48:], h.Number)
	le.PutUint16(b[52:], h.Entries)
	b[54], b[55] = h.Name, 0
	if h.Guest {
		b[55] = 1
	}
	le.PutUint32(b[8:], crc32.Checksum(b, castagnoli))
}

// Status is the result of Read.
type Status uint8

const (
	Valid   Status = iota
	Foreign        // the datagram is not of the probe protocol, or of another version of it
	Damaged        // the datagram's CRC is wrong
	Absurd         // the datagram's CRC is right, but its fields are invalid or contradict each other
)

// Is reports whether b begins like a datagram of this package that is not Old.
func Is(b []byte) bool { return len(b) >= HeaderBytes && [4]byte(b) == magic }

// Read sets h to the header of the datagram b.
func (h *Header) Read(b []byte) Status {
	old := len(b) >= HeaderBytes && [4]byte(b) == oldMagic
	if !Is(b) && !old || b[4] != version {
		return Foreign
	}
	if Check(b) != le.Uint32(b[8:]) {
		return Damaged
	}
	*h = Header{
		Kind: Kind(b[5]), Way: b[12], Flags: Flags(b[13]), Flow: le.Uint16(b[14:]),
		Cluster: le.Uint64(b[16:]), Sender: le.Uint64(b[24:]), To: le.Uint64(b[32:]),
		Sent: int64(le.Uint64(b[40:])), Number: le.Uint32(b[48:]),
		Entries: le.Uint16(b[52:]), Name: b[54], Guest: b[55] != 0, Old: old,
	}
	if old {
		h.Kind += oldKinds
	}
	if h.Kind < Probe || h.Kind > Report || h.Sender == 0 || int(le.Uint16(b[6:])) != len(b) {
		return Absurd
	}
	return Valid
}

// Check returns the check that the datagram b must have.
func Check(b []byte) uint32 {
	sum := crc32.Update(crc32.Checksum(b[:8], castagnoli), castagnoli, noCheck[:])
	return crc32.Update(sum, castagnoli, b[12:])
}
