package fuzz

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"testing"

	"stampede/batch"
	"stampede/internal/protocol/seal"
	"stampede/wire"
	"stampede/wire/layout"
)

// Whatever somebody without the key adds to an encrypted conversation, the processors accept no forgery, refuse no
// genuine datagram, and have the same messages and members as without it.
func FuzzForger(f *testing.F) {
	sealedClusters.addSeeds(f)
	f.Fuzz(func(t *testing.T, input []byte) {
		defer reportCoverage()
		sealedClusters.run(t, input)
	})
}

var sealedClusters = suite{scenarios: encrypted(slices.Concat(scenarios, largeClusters.scenarios[:1]))}

func encrypted(plain []scenario) (all []scenario) {
	for _, s := range plain {
		s.name += ", encrypted"
		s.sealed = true
		all = append(all, s)
	}
	return all
}

// forger sees all packets, and sends its own just before some of them arrive. It may guess what they contain, but it
// lacks the key. It cannot drop or delay a packet, which could rightly change the membership.
type forger struct {
	*trial
	oracle   *oracle
	earlier  []Packet             // what was sent before the trial
	accepted [maxMembers][]Packet // the packets that each processor has accepted in the trial

	// The present change:
	seed uint64
	kind wire.Kind // the kind of the packets that it precedes
	left int       // the number of arrivals that it will still precede
}

// overhear begins the change that belongs to p, if there is one.
func (f *forger) overhear(p Packet) []Packet {
	if r := f.nextChange(); r != nil {
		f.seed = r.Uint64()
		f.kind = kindOf(p.Bytes)
		f.left = oneOf(r, 1, f.oracle.net.members-1, 1+r.IntN(8))
	}
	f.note(p)
	mutator.advance(p) // edits take values from recent packets
	return []Packet{p}
}

// arrive passes p to n, perhaps after a forgery or a replay.
func (f *forger) arrive(n *node, p Packet) {
	if f.left > 0 && kindOf(p.Bytes) == f.kind {
		f.left--
		if r := rand.New(rand.NewPCG(f.seed, 0)); r.IntN(5) == 0 {
			f.replay(r, n, p)
		} else {
			f.forge(r, n, p)
		}
		f.oracle.checkStatus(n)
	}
	switch v := f.oracle.arriveSealed(n, p); {
	case v == wire.OK:
		f.accepted[n.id-1] = append(f.accepted[n.id-1], p)
	case v == wire.BadConfig && !takesPart(n, headerOf(p.Bytes).Config):
	case v == wire.Replayed && f.hasAccepted(n, p): // a copy, as on a second link
	default:
		f.Fatalf("processor %d refuses a genuine %v of processor %d: %v", n.id, kindOf(p.Bytes), p.From.Port(), v)
	}
}

func takesPart(n *node, config uint64) bool {
	_, salts := n.Salts(config)
	return len(salts) > 0
}

func (f *forger) hasAccepted(n *node, p Packet) bool {
	return slices.ContainsFunc(f.accepted[n.id-1], func(q Packet) bool { return bytes.Equal(p.Bytes, q.Bytes) })
}

// stranger is an address at which there is no processor.
var stranger = addressOn(0, 99)

// replay sends n a packet from before the trial, or one that n has accepted since.
func (f *forger) replay(r *rand.Rand, n *node, next Packet) {
	recorded := oneOf(r, f.earlier, f.accepted[n.id-1])
	if len(recorded) == 0 {
		return
	}
	p := recorded[choosePacket(r, recorded, kindOf(next.Bytes))]
	if kindOf(p.Bytes) == wire.KindProbe {
		return // a copy shows that long datagrams arrive, too, so a configuration that uses them rightly begins sooner
	}
	p.From = oneOf(r, p.From, p.From, next.From, stranger)
	p.Change = fmt.Sprint("replayed to ", n.id)
	f.note(p)
	counted := kindOf(p.Bytes) == wire.KindAck || kindOf(p.Bytes) == wire.KindNack
	if f.oracle.arriveSealed(n, p) == wire.OK && counted && f.hasAccepted(n, p) {
		f.Fatalf("processor %d accepts the same %v twice", n.id, kindOf(p.Bytes))
	}
}

// forge sends n a forgery that is made from the genuine packet.
func (f *forger) forge(r *rand.Rand, n *node, genuine Packet) {
	p := oneOf(r, editSealed, editNumber, f.inTheClear, f.withOtherKey)(r, genuine)
	if bytes.Equal(p.Bytes, genuine.Bytes) {
		return
	}
	p.From = oneOf(r, p.From, p.From, stranger)
	f.note(p)
	if verdictOf(n, p) == wire.OK {
		f.Fatalf("processor %d accepts a forged %v", n.id, kindOf(p.Bytes))
	}
}

// editSealed changes a field of a sealed packet, or its size.
func editSealed(r *rand.Rand, p Packet) Packet {
	key := wire.KeyOf(p.Bytes)
	if r.IntN(4) == 0 {
		p.Bytes = resized(p.Bytes, oneOf(r, r.IntN(len(p.Bytes)+wire.SealBytes), wire.HeaderBytes+r.IntN(wire.SealBytes)))
		p.Change = fmt.Sprintf("resized to %d bytes", len(p.Bytes))
		Repair(p.Bytes)
	} else {
		p.Bytes, p.Change = Bend(r, p.Bytes)
	}
	if len(p.Bytes) >= wire.HeaderBytes {
		wire.PutKey(p.Bytes, key) // Repair has put a checksum in its place
	}
	return p
}

// editNumber gives a boundary value to a number that a receiver reads before it can check the tag.
func editNumber(r *rand.Rand, p Packet) Packet {
	root, _ := layout.Read(p.Bytes)
	n := oneOf(r, root.Field("header").Fields...)
	if r.IntN(2) == 0 {
		n = layout.Node{Name: "end of the seal", Offset: len(p.Bytes) - 8, Size: 8} // the counter, if there is one
	}
	old := numberAt(p.Bytes, &n)
	value := boundaryValue(r, old, n.Size)
	p.Bytes = bytes.Clone(p.Bytes)
	copy(p.Bytes[n.Offset:], encodeNumber(&n, value))
	p.Change = fmt.Sprintf("%s: %d becomes %d", n.Name, old, value)
	return p
}

// inTheClear returns p without encryption, and mostly with an edit.
func (f *forger) inTheClear(r *rand.Rand, p Packet) Packet {
	p.Bytes = f.open(p)
	p.Change = "not encrypted"
	if r.IntN(4) > 0 {
		p, _ = mutator.edit(r, p)
		p.Change += "; not encrypted"
	}
	return p
}

// withOtherKey returns p sealed with a key of zeros. Mostly it has the ID of the cluster's key.
func (f *forger) withOtherKey(r *rand.Rand, p Packet) Packet {
	var in, out batch.SendBatch
	in.Add(netip.AddrPort{}, &batch.Datagram{Bytes: f.open(p)})
	f.sealerOf(p, seal.Key{}).Seal(&in, &out)
	b := out.Datagram(&out.Trains[0], 0, nil)[0]
	wire.PutKey(b, oneOf(r, wire.KeyOf(p.Bytes), wire.KeyOf(p.Bytes), wire.KeyOf(b), 0))
	p.Bytes = b
	p.Change = "sealed with another key"
	return p
}

// open returns the contents of a genuine packet, as a lucky guess would.
func (f *forger) open(p Packet) []byte {
	opener := f.sealerOf(p, clusterKey)
	opener.Recorded = true
	b, v := opener.Open(bytes.Clone(p.Bytes))
	if v != wire.OK {
		f.Fatalf("the %v of processor %d cannot be opened: %v", kindOf(p.Bytes), p.From.Port(), v)
	}
	Repair(b)
	return b
}

// sealerOf returns a new Sealer for the configurations of the sender of p.
func (f *forger) sealerOf(p Packet, key seal.Key) *seal.Sealer {
	s := f.oracle.net.newSealer(0, key)
	s.Salts = f.oracle.net.nodes[p.From.Port()-1].Salts
	return s
}
