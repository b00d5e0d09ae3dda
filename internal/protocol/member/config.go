package member

import (
	"cmp"
	"io"
	"math"
	"math/rand/v2"
	"net/netip"

	"stampede/internal/protocol/links"
	"stampede/order"
	"stampede/wire"
)

// Config describes a processor: it has a field for each setting. MaxMessage must be the same in the
// whole cluster.
type Config struct {
	Self    wire.Member
	Cluster uint64
	// Expect lists the processors that the cluster should have, including this one.
	// ExpectCount is their number, which may be known without the list. See startup.go.
	Expect        []wire.ProcessorID
	ExpectCount   int
	OnlyExpected  bool // processors that Expect does not list are refused
	StartTogether bool // the first configuration waits for all expected processors
	// Seeds are addresses at which other processors may be found. SeedsFollow is set if
	// SetSeeds will tell others soon.
	Seeds       []netip.AddrPort
	SeedsFollow bool
	// Unicast is set if there is no multicast address that reaches all
	// processors. Joins and Beacons then go to each seed and to each processor
	// that was heard of. The datagrams of a configuration go to the addresses in
	// Change.MemberAddresses.
	Unicast bool
	// Route returns the link that leads to an address at which nobody was heard yet. If it is nil
	// or does not know, the link whose own address is most similar is taken.
	Route func(netip.Addr) (link int, ok bool)

	Datagram       int              // bytes of a full datagram
	MaxMessage     uint32           // bytes of the longest message, including the keys of an inline group set
	Window         uint32           // full datagrams that the receive buffer holds
	History        uint32           // full datagrams, of all senders together, that there is memory for
	Addresses      []netip.AddrPort // this processor's address on each of its links; invalid = the link is closed
	NoCheck        bool             // send without checksums
	MaxVersion     uint8            // highest version of the format that the processor understands; 0 = this release's. See version.go
	FixedSequencer bool             // never move the sequencer's role; by default it moves to the member that sends most

	// Random is the source of random numbers that others must not be able to guess. It
	// must not return an error. nil = always the same numbers, for tests.
	Random io.Reader

	FailureTimeout int64 // ns that a member may be silent before it counts as failed
	JoinInterval   int64 // ns between two Joins
	BeaconInterval int64 // ns between two Beacons of an idle configuration
	ProbeInterval  int64 // ns between two requests for Probes, see pathsize.go
	Timers         order.Timers

	joinRoom int // bytes for rows in a Join; see offer
}

// withDefaults replaces the intervals that are zero.
func (c Config) withDefaults() Config {
	for _, d := range []struct {
		field *int64
		value int64
	}{{&c.FailureTimeout, 300_000_000}, {&c.JoinInterval, 20_000_000}, {&c.BeaconInterval, 150_000_000}, {&c.ProbeInterval, 10_000_000_000}} {
		if *d.field <= 0 {
			*d.field = d.value
		}
	}
	// Acknowledge at least as often as Beacons are sent. If others hear only Beacons, they form a
	// new configuration (suspectMembers).
	c.Timers.Heartbeat = min(c.Timers.Heartbeat, c.BeaconInterval)
	c.MaxVersion = cmp.Or(c.MaxVersion, maxVersion)
	if c.Random == nil {
		c.Random = rand.NewChaCha8([32]byte{})
	}
	return c
}

// never is a time that does not come.
const never = math.MaxInt64

const ms = 1_000_000 // one millisecond, in ns

// base is what all parts of a processor read. Only change.go sets phase and since.
type base struct {
	cfg   Config
	keys  wire.KeyState // the cluster keys that this processor has
	table *links.Table  // which paths lead to whom
	phase phase
	since int64 // when the phase began

	pace

	runningSince int64 // end of the last pause of this processor, see pauses.go
	lastPause    int64 // length of this processor's last pause, in ns
	Counters     Counters
	problems     []Problem
}

// Counters count received datagrams by what became of them, and events. Each field is a number in the
// statistics.
type Counters struct {
	Joins, Beacons, Proposals, Answers, States, Holds, Installs, Leaves uint64 // accepted

	NoRoom     uint64 // of processors that there is no room for
	Stale      uint64 // of another configuration or attempt, or older than what was heard
	Unexpected uint64 // malformed, or not expected in this phase
	Refused    uint64 // of processors that this one cannot work with
	Impossible uint64 // with numbers that cannot be right

	Gathers    uint64 // times that this processor went to Gather
	Attempts   uint64 // attempts to form a configuration that it took part in
	Failures   uint64 // attempts that failed
	Configs    uint64 // configurations installed
	Suspicions uint64 // members that were silent for too long
	Aparts     uint64 // times that this processor isolated itself
	Unfetched  uint64 // of these, because a datagram could not be fetched, which also happens among honest members
	Pauses     uint64 // times that this processor itself was not running
	SentOwn    uint64 // membership datagrams sent
	Challenges uint64 // of these, Challenges

	CopyRequests uint64 // to members whose multicast does not arrive; see copies.go
}

// Problem is something that an operator should know. It is reported once.
type Problem struct {
	ID      wire.ProcessorID
	Address netip.AddrPort
	What    string
	Fatal   bool // this processor cannot continue
}

func (b *base) report(p Problem) {
	if len(b.problems) < maxProblems || p.Fatal {
		b.problems = append(b.problems, p)
	}
}

// Problems returns the problems since the last call.
func (b *base) Problems() []Problem {
	p := b.problems
	b.problems = nil
	return p
}

// maxProblems bounds the problems that are kept if Problems is not called.
const maxProblems = 64

// Self returns this processor.
func (b *base) Self() wire.Member { return b.cfg.Self }

// adviceOnForgeries returns what an operator can do against forged datagrams.
func (b *base) adviceOnForgeries() string {
	if b.keys.IDs[0] == 0 {
		return ". Somebody forges datagrams, or a member has a bug. A key keeps forgers out: stampede keygen"
	}
	return ". Only a host with the key can cause this: one with a bug, one that was taken over, or a copy of a virtual machine. " +
		"If it happens again, find that host, and stop it"
}

// offer makes the Joins of this processor offer datagrams of so many bytes.
func (c *Config) offer(datagramBytes int) {
	c.Datagram = datagramBytes
	c.joinRoom = c.roomInJoin()
}

// roomInJoin returns the number of bytes that a Join has for rows.
func (c *Config) roomInJoin() int {
	j := wire.Join{Addresses: c.Addresses}
	return wire.MaxBodyBytes(c.Datagram) - len(j.AppendTo(nil))
}

// rowLife returns how long, in ns, a row counts without being renewed. Its owner
// may fail to be heard for FailureTimeout, and some Beacons may be lost.
func (c *Config) rowLife() int64 { return c.FailureTimeout + 3*c.BeaconInterval }

// memoryTime returns how long, in ns, a peer is remembered that was not heard of.
func (c *Config) memoryTime() int64 { return 20 * c.rowLife() }
