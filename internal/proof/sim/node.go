package sim

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"stampede/batch"
	"stampede/internal/proof/trace"
	"stampede/internal/protocol/core"
	"stampede/internal/protocol/groups"
	"stampede/internal/protocol/member"
	"stampede/internal/protocol/seal"
	"stampede/order"
	"stampede/wire"
)

// node is a processor in a world. It does around the engine what package evs does: it has a
// loop, a clock, a socket buffer, and an application with a send queue.
type node struct {
	i      int // index in world.nodes
	id     wire.ProcessorID
	links  networkList // network of each of its links
	set    settings
	clock  clock
	drift  int64 // the clock's rate changes by up to so many parts per million
	cost   int64 // ns that a pass takes
	turn   int64 // it runs only at multiples of this time; 0 = always
	buffer int   // datagrams that the socket buffer of a link holds
	memory memory

	life            int         // number of the present life, from 1; 0 before the first
	who             wire.Member // in the present life, as the trace names it
	nextIncarnation uint64      // of its next life; 0 = by its clock
	history         []entry     // what it has seen since begin
	changes         int         // regular configurations that it entered
	promptSince     int64       // when its application last ceased to be slow or stopped; 0 = it never was
	sendsUntil      int64       // time at which the script has it send its last message
	tally           tally       // since begin
	replica         *replica    // nil if there is no service

	running
}

// running is the state of one life of a node.
type running struct {
	up      bool
	paused  bool
	core    *core.Core
	counter uint64       // of its last sealed Ack or Nack
	opener  *seal.Sealer // opens what the node sends, for the simulator; nil = it sends in the clear
	arenas  arenas
	ring    *batch.Slab // of arrivals that keep their chunk; nil = all are copied
	scratch []byte      // other arrivals, until the pass is over
	queue   *queue
	waiting []message // for room in the queue
	app     app

	inboxes  [][]parcel // the socket buffer of each link
	overruns uint64     // datagrams that they had no room for
	passAt   int64      // when the next pass is due
	stepAt   int64      // time of the step that deliverEarly has postponed; 0 = there is none
	idle     int64      // passes in a row that did nothing and were due at once again

	leaving      bool
	leavingSince int64
	crashAfter   int  // it crashes when so many more datagrams have left; -1 = it does not
	crashNext    bool // it crashes in the next pass that sends, even if fewer leave

	identified   bool                  // who is final, and the start of the life is recorded
	early        []trace.Event         // that happened before
	table        groups.Table          // the programs of all processors, and their groups
	wanted       map[membership]bool   // by its own programs
	record       *life                 // of this life
	said         [wire.NumKinds][]byte // the last datagram of each kind that it made
	lied         bool                  // in its own name
	account      account               // of its deliveries, in worlds in which somebody lies
	versions     versions              // of the datagrams that it holds, likewise
	config       *member.Change        // the last regular configuration
	transitional *member.Change        // the transitional configuration that it is in, or nil
	installed    map[uint64]int64      // when it installed each configuration, by tag
	peers        []netip.AddrPort
	sent         traffic
	received     traffic
	inChange     bool // it proposed, or answered a proposal, since the last configuration began
	answers      answers
	diagnosed    nodeRecord
	data         dataLinks

	session, earlier       *order.Session // of the present configuration, and of the one before it
	handOffs, handOffsHere uint64         // of the order, in this life and in this configuration
}

func (n *node) String() string {
	if n.id == 0 {
		return "an outsider"
	}
	return fmt.Sprint("processor ", n.id)
}

// life is what a node has sent in one life, by message number.
type life struct {
	who  wire.Member
	node *node
	salt uint64 // of its payloads
	sent []message
	back uint64 // own messages that it delivered
}

// has reports whether a life has sent the message with a number. A life that nobody lived has
// sent none.
func (l *life) has(number uint64) bool {
	return l != nil && 1 <= number && number <= uint64(len(l.sent))
}

// memory backs the arenas of a node. Its lives use it one after the other.
type memory struct{ arrivals, control, ring, pool, queue []byte }

// arenas are checked for leaks.
type arenas struct {
	arrivals, control, ring *batch.Arena
	pool                    *batch.Pool
	free                    int // bytes of the pool when nothing is in use
}

// addressOn returns the address of a processor on a network.
func addressOn(network int, id wire.ProcessorID) netip.AddrPort {
	return netip.AddrPortFrom(netip.AddrFrom4([4]byte{byte(10 + network), byte(id >> 16), byte(id >> 8), byte(id)}), 7000)
}

// blockBytes returns the size of a block of the pool. Where no batches are sent, blocks are
// smaller than in the product, so that a world takes little memory.
func (s *settings) blockBytes() int {
	return core.BlockBytes(int(s.Message)+inlineKeys, s.Compress != wire.CodecNone)
}

func (n *node) packing() batch.PackerConfig {
	s := &n.set
	return batch.PackerConfig{
		DatagramBytes: s.clearDatagram(), MaxMessage: int(s.Message), QueueBytes: int(s.Queue), Compress: s.Compress,
		MinLendBytes: 1, // the messages of worlds are short
	}
}

// equip gives a node its memory.
func (w *world) equip(n *node) {
	bytes := n.reserved(len(w.nodes))
	get := func(i int) []byte { return w.memory.get(int(bytes[i])) }
	n.memory = memory{arrivals: get(0), control: get(1), ring: get(2), pool: get(3), queue: get(4)}
}

// reserved returns the bytes that a node needs among so many processors: for arrivals, control
// datagrams, the ring, the pool and the queue.
func (n *node) reserved(processors int) [5]int64 {
	s, chunk, all := &n.set, int64(batch.ChunkBytes), int64(processors)
	history := s.History * s.Datagram // of all senders together
	return [...]int64{
		2*history + cmp.Or(s.Spare, 8+4*all)*chunk,
		2*s.History*128 + (8+2*all)*chunk,
		8 * chunk,
		s.Pool * all * int64(s.blockBytes()),
		int64(batch.QueueMemory(n.packing())) + 2*history + 16*chunk,
	}
}

// start begins a life.
func (w *world) start(n *node) {
	if n.up {
		return
	}
	n.life++
	n.who = wire.Member{ID: n.id, Incarnation: cmp.Or(n.nextIncarnation, max(n.who.Incarnation+1, uint64(n.clock.at(w.Now)/1000)))}
	n.nextIncarnation = 0
	n.running = running{
		up: true, passAt: never, crashAfter: -1,
		inboxes: make([][]parcel, len(n.links)), early: n.early[:0], scratch: n.scratch, waiting: n.waiting[:0],
		app:    app{pace: n.app.pace, each: n.app.each},
		wanted: map[membership]bool{}, versions: versions{}, installed: map[uint64]int64{},
		record: &life{who: n.who, node: n, salt: uint64(n.id)<<32 | uint64(n.life)},
	}
	a := &n.arenas
	a.arrivals, a.control = batch.NewArena(n.memory.arrivals), batch.NewArena(n.memory.control)
	if n.set.Ring {
		a.ring = batch.NewArena(n.memory.ring)
		n.ring = batch.NewSlab(a.ring)
	}
	a.pool = batch.NewPool(n.memory.pool, n.set.blockBytes())
	a.free = a.pool.Free()
	var err error
	if n.queue, err = newQueue(n.packing(), n.memory.queue); err != nil {
		w.failf("queue", "%v", err)
		return
	}
	n.core = core.New(core.Config{Member: w.protocolOf(n), KeepAll: true, Sealer: w.newSealer(n, w.secrets(n))}, &order.Memory{
		Arrivals: batch.NewSlab(a.arrivals), Control: batch.NewSlab(a.control), Pool: a.pool, Decoder: new(wire.Decoder),
	}, n.clock.at(w.Now))
	if n.set.Seal {
		n.opener = w.newSealer(n, nil)
		n.opener.Salts, n.opener.Recorded = n.core.Salts, true // copies for several receivers are no replays
	}
	w.coverage.Lives++
	w.log("%v starts, life %d", n, n.life)
	w.wake(n, w.Now)
	if n.drift > 0 {
		w.later(n, w.Now+driftEvery, func() { w.drift(n) })
	}
	w.startReplica(n)
}

const (
	cluster    = 3
	inlineKeys = 32 * wire.GroupBytes // of a message that brings its groups along
)

// protocolOf returns the settings of a node's protocol.
func (w *world) protocolOf(n *node) member.Config {
	s := &n.set
	c := member.Config{
		Self: n.who, Cluster: cluster, Unicast: s.Unicast, Random: w.secrets(n),
		FixedSequencer: s.Fixed,
		MaxVersion:     uint8(s.Version), FailureTimeout: int64(s.Detect), JoinInterval: int64(s.Join), BeaconInterval: int64(s.Beacon), ProbeInterval: int64(s.Probe),
		Timers: order.Timers{
			Grace: int64(s.Grace), Retry: int64(s.Retry), Ack: int64(s.Ack),
			Heartbeat: int64(s.Heartbeat), RoundTrip: int64(s.RoundTrip),
		},
	}
	for _, net := range n.links {
		c.Addresses = append(c.Addresses, addressOn(net, n.id))
	}
	window := int(s.Window) * s.clearDatagram() // a script counts datagrams
	core.Limits{
		Datagram: s.clearDatagram(), MaxMessage: int(s.Message), Window: window, ReceiveBuffer: window, History: 2 * int(s.History) * s.clearDatagram(),
	}.Apply(&c)
	for _, o := range w.nodes {
		if s.Listed {
			c.Expect, c.StartTogether = append(c.Expect, o.id), true
		}
		for _, net := range o.links {
			if s.Unicast && o != n && slices.Contains(n.links, net) {
				c.Seeds = append(c.Seeds, addressOn(net, o.id))
			}
		}
	}
	return c
}

// end ends a life. The other nodes are not told.
func (w *world) end(n *node) {
	if !n.up {
		return
	}
	w.identify(n)
	w.coverage.end(n)
	w.endReplica(n)
	w.noteSilenced(n)
	w.noteEnd()
	n.up, n.paused, n.passAt = false, false, never
	n.core, n.queue = nil, nil
	clear(n.inboxes)
	n.app.items, n.app.head = nil, 0
}

func (w *world) crash(n *node) {
	if !n.up {
		return
	}
	w.coverage.crash(n)
	w.log("%v crashes", n)
	s := n.core.Session()
	partial := s != nil && (n.config == nil || s.Tag() != n.config.ID.Tag())
	w.end(n)
	if partial {
		w.checker.SetTruncated(n.traceID())
	}
}

// wake makes sure that a node does a pass at the given time or earlier.
func (w *world) wake(n *node, at int64) {
	if at = max(at, w.Now); n.turn > 0 {
		at = (at + n.turn - 1) / n.turn * n.turn
	}
	if n.up && !n.paused && at < n.passAt {
		n.passAt = at
		w.later(n, at, func() {
			if n.passAt == w.Now && !n.paused {
				w.pass(n)
			}
		})
	}
}

// arrived puts a datagram into a node's socket buffer.
func (w *world) arrived(n *node, p parcel) {
	link := slices.Index(n.links, p.net.i)
	switch {
	case p.late && w.converged, link < 0:
	case !n.up:
		w.reception(p.from, n).hindered = true
	case len(n.inboxes[link]) >= n.buffer:
		w.reception(p.from, n).hindered = true
		n.overruns++
		w.coverage.Overruns++
	default:
		w.noteArrival(n, &p)
		n.inboxes[link] = append(n.inboxes[link], p)
		w.wake(n, w.Now+n.cost)
	}
}

// pass does what package core describes, and checks the engine.
func (w *world) pass(n *node) {
	n.passAt = never
	now := n.clock.at(w.Now)
	busy := n.hasArrivals()
	w.receive(n, now)
	if w.failure != nil {
		return
	}
	if n.set.Poll && busy && w.deliverEarly(n, now) {
		return
	}
	n.stepAt = 0
	released := n.app.released
	out, _ := n.core.Step(now, core.Input{Queue: n.queue, Overruns: n.overruns, ReleasedDeliveries: released})
	sending := 0 // datagrams
	for i := range out.Trains {
		sending += out.Trains[i].Count
	}
	if n.crashAfter >= 0 && sending > 0 {
		if n.crashNext || sending > n.crashAfter {
			w.transmit(n, out, n.crashAfter)
			w.takeEvents(n) // others may know of them, though this application does not
			w.crash(n)
			return
		}
		n.crashAfter -= sending
	}
	w.transmit(n, out, sending)
	w.endData(n)
	busy = w.takeEvents(n) || busy || sending > 0
	n.overwriteScratch()
	soon := n.queue.release(n.core.Returned())
	problems := n.core.Problems()
	for _, p := range problems {
		w.log("%v tells: processor %d at %v: %s", n, p.ID, p.Address, p.What)
		if p.Fatal {
			w.failf("problem", "%v has a problem with processor %d at %v: %s", n, p.ID, p.Address, p.What)
		}
	}
	w.checkMachine(n)
	n.tally.warnings += int64(len(problems))
	w.checkDiagnoses(n, problems)
	w.fillQueue(n)
	if n.leaving && n.core.Left() {
		w.leave(n)
		return
	}
	n.app.wakesLoop = n.core.NeedsReleases() || len(n.queue.lent) > 0
	if busy {
		n.idle = 0
	}
	w.schedule(n, now, soon || n.hasArrivals() || n.app.wakesLoop && n.app.released > released)
}

// overwriteScratch destroys the arrivals of the pass: nobody may still use them.
func (n *node) overwriteScratch() {
	for i := range n.scratch {
		n.scratch[i] = 0xdb
	}
}

// schedule plans the next pass: soon, or at the engine's deadline.
func (w *world) schedule(n *node, now int64, soon bool) {
	soonest := w.Now + n.cost
	due := n.core.Deadline()
	if soon || due <= now {
		w.wake(n, soonest)
	}
	if due > now {
		w.wake(n, max(n.clock.when(due), soonest))
		return
	}
	if n.idle++; n.idle > 10_000 {
		w.failf("spinning", "%v wants a step at once for ever: deadline %d, now %d", n, due, now)
	}
}

func (n *node) hasArrivals() bool {
	return slices.ContainsFunc(n.inboxes, func(inbox []parcel) bool { return len(inbox) > 0 })
}

// receive gives the engine what is in the socket buffers. Each link has an equal share of a pass.
func (w *world) receive(n *node, now int64) {
	n.scratch = n.scratch[:0]
	for link, inbox := range n.inboxes {
		count := min(len(inbox), core.ArrivalsPerPass/len(n.links))
		w.receiveOn(n, uint8(link), inbox[:count], now)
		n.inboxes[link] = slices.Delete(inbox, 0, count)
	}
}

// receiveOn gives the engine the arrivals of a link. The engine must refuse damaged datagrams, and no others.
func (w *world) receiveOn(n *node, link uint8, arrivals []parcel, now int64) {
	for i := range arrivals {
		p := &arrivals[i]
		b, chunk := n.copyArrival(p.b)
		if !p.damaged {
			n.received.count(p.kind, p.frameTypes)
			if w.options.Watch {
				w.log("%v <- %v%s: %s", n, p.from, w.on(p.net), dump(p.clear))
			}
		}
		before, kept := n.core.Stats.Verdicts, n.kept()
		// What comes on a path that is not confirmed must not use up the counter of its copy on another.
		counts := !n.core.Table().Several() || n.core.Table().IsMember(p.source)
		n.core.Receive(now, []batch.Received{{Bytes: b, From: p.source, Link: link, Chunk: chunk, Cast: p.cast}})
		v := newVerdict(&before, &n.core.Stats.Verdicts)
		if counts {
			w.checkReplay(n, p, v)
		}
		w.recordTaken(n, p, v)
		if n.kept() != kept {
			w.noteVersion(n, p)
		}
		switch {
		case v == wire.OK && p.damaged:
			w.failf("accepted", "%v takes a damaged datagram of %v: %s", n, p.from, wire.Dump(p.clear))
		case v == wire.OK, v == wire.BadConfig, v == wire.Replayed, p.damaged, p.forged:
		case v == wire.BadSeal && w.lied: // somebody has lied about the sender's salt. The configuration ends soon
		default:
			w.failf("refused", "%v refuses what %v sent: %v: %s", n, p.from, v, wire.Dump(p.clear))
		}
		if chunk != nil {
			chunk.Release()
		}
		if w.failure != nil {
			return
		}
	}
}

// kept returns how many datagrams of others the present session has stored.
func (n *node) kept() uint64 {
	if s := n.core.Session(); s != nil {
		return s.Counters.Kept
	}
	return 0
}

// newVerdict returns the verdict that was counted between two moments. An empty datagram has
// none, which counts as Short.
func newVerdict(before, after *[wire.NumVerdicts]uint64) wire.Verdict {
	for v := range after {
		if after[v] != before[v] {
			return wire.Verdict(v)
		}
	}
	return wire.Short
}

// copyArrival copies a datagram to where a socket would put it: into a chunk that can be
// retained, or into memory that is valid until the end of the pass.
func (n *node) copyArrival(b []byte) ([]byte, *batch.Chunk) {
	if n.ring != nil {
		if dst, chunk := n.ring.Copy(b); chunk != nil {
			return dst, chunk
		}
	}
	at := len(n.scratch)
	if cap(n.scratch)-at < len(b) {
		n.scratch = make([]byte, 0, max(2*cap(n.scratch), 64<<10)) // earlier arrivals stay in the old one
		at = 0
	}
	n.scratch = append(n.scratch, b...)
	return n.scratch[at:len(n.scratch):len(n.scratch)], nil
}

// leaveLimit is how long a node waits for its own application before it leaves. It is shorter
// than the engine's limit, because the clocks of nodes differ.
const leaveLimit = 1500 * time.Millisecond

// leave ends a life as planned. If the node has waited too long for its application, the
// application takes all deliveries first.
func (w *world) leave(n *node) {
	w.identify(n)
	late := w.Now-n.leavingSince >= int64(leaveLimit)
	for more := late; more && w.failure == nil; more = w.takeEvents(n) {
		n.app.released += n.app.deliveries()
		n.app.items, n.app.head = n.app.items[:0], 0
		n.core.Release(n.app.released)
	}
	w.trace(n, trace.Event{Kind: trace.Leave})
	w.log("%v has left", n)
	w.coverage.Leaves++
	w.end(n)
}
