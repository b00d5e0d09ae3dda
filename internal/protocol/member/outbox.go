package member

import (
	"cmp"
	"net/netip"
	"slices"

	"stampede/batch"
	"stampede/internal/protocol/links"
	"stampede/wire"
)

// reply is a datagram to send in the next step, in answer to one that arrived.
type reply struct {
	kind   wire.Kind
	to     netip.AddrPort
	way    links.Way        // the single link on which to send, for an address that is not confirmed there; zero = all paths
	part   int              // index of the part to send in a State reply, or of the first part in a Profile reply; for a Probe, its size in bytes
	token  uint64           // unguessable value that a Challenge carries, or that the answer to one echoes
	asked  wire.ProcessorID // processor that must answer a multicast Challenge; 0 in a unicast Challenge
	key    uint32           // ID of the cluster key with which to encrypt a Challenge; 0 = the active key
	about  *peer            // peer whose address and list of heard processors the reply must include; nil = none
	digest uint64           // prevailing hash of the old configuration's datagrams, for a Hold that tells a member that its own differs
}

// maxReplies bounds the replies that arrivals can cause between two steps.
const maxReplies = 1024

// outbox writes the datagrams with which this processor finds others and agrees with them.
type outbox struct {
	*base
	current *configuration
	beacons uint64    // see Machine.SentBeacons
	replies []reply   // membership datagrams, mostly replies, that are queued for the next step to send
	way     links.Way // link on which the reply that is being encoded must go out; zero = all paths
	scratch []byte    // buffer in which the membership datagrams of the current step are encoded
}

// queue adds a reply. Equal ones are sent once per step.
func (o *outbox) queue(r reply) {
	if len(o.replies) < maxReplies && !slices.Contains(o.replies, r) {
		o.replies = append(o.replies, r)
	}
}

// replyAt sends the replies to an address, from the nth on, to the place where the question came from.
func (o *outbox) replyAt(n int, to netip.AddrPort, at links.Place) {
	for i := range o.replies[n:] {
		if r := &o.replies[n+i]; r.to == to && r.way == 0 {
			r.to, r.way = at.Address, links.On(at.Link)
		}
	}
}

// shortDatagram is the size, in bytes, of the datagrams that form a configuration: sealed, and with
// the headers of IPv6 and UDP, they are packets of 1,280 bytes. Every path carries those, so a
// path that carries shorter packets than the interfaces cannot prevent a configuration. Only in a
// cluster of hundreds of processors, a Join needs more.
const shortDatagram = 1192

// roomInParts returns the size of the body of a datagram that is sent in parts, if full datagrams
// have so many bytes.
func roomInParts(datagramBytes int) int { return wire.MaxBodyBytes(min(datagramBytes, shortDatagram)) }

// body is what a datagram contains after its header.
type body interface{ AppendTo([]byte) []byte }

// encoded is a body that was encoded before.
type encoded []byte

func (e encoded) AppendTo(b []byte) []byte { return append(b, e...) }

// send sends a datagram to each of the addresses, and returns it.
func (o *outbox) send(k wire.Kind, content body, out *batch.SendBatch, to ...netip.AddrPort) []byte {
	d := batch.Datagram{Bytes: o.encode(k, 0, content)}
	for _, a := range to {
		o.table.Add(out, cmp.Or(o.way, links.Everywhere), a, &d)
		o.Counters.SentOwn++
	}
	return d.Bytes
}

// encode returns a datagram, which is valid until the next step. seq is its wire.Header.Seq.
func (o *outbox) encode(k wire.Kind, seq uint64, content body) []byte {
	if cap(o.scratch)-len(o.scratch) < o.cfg.Datagram {
		o.scratch = make([]byte, 0, 4*o.cfg.Datagram) // the datagrams of this step keep the old one alive
	}
	at := len(o.scratch)
	o.scratch = content.AppendTo(append(o.scratch, make([]byte, wire.HeaderBytes)...))
	b := o.scratch[at:len(o.scratch):len(o.scratch)]
	wire.PutHeader(b, &wire.Header{
		Kind: k, Length: uint16(len(b)), Sender: o.cfg.Self.ID, Cluster: o.cfg.Cluster, Config: o.current.id.Tag(), Seq: seq,
	})
	if !o.cfg.NoCheck {
		wire.PutChecksum(b)
	}
	return b
}

// multicast is the address that reaches all processors, unless Config.Unicast is
// set.
var multicast = []netip.AddrPort{{}}

// sendInstall tells that the current configuration is installed.
func (o *outbox) sendInstall(out *batch.SendBatch, to ...netip.AddrPort) {
	o.send(wire.KindInstall, &wire.Install{Config: o.current.id}, out, to...)
}
