package order

import (
	"stampede/batch"
	"stampede/internal/protocol/congestion"
	"stampede/wire"
)

// Session is one configuration in operation. It calls its parts, which the package documentation
// lists. It has a field for each part, and more than 40 methods, because drivers need that many.
// Most of them ask one part.
type Session struct {
	setup
	progress
	// Counters are not only statistics: the detection of overload reads Requested and Received,
	// and so they affect the window. Callers must not change them.
	Counters Counters

	mem *Memory
	now int64 // time in ns that was passed to the latest Step, Advance, Emit or Fetch

	members []member
	streams []stream // datagrams held of each member, in the order of Config.Members

	sender   sender
	walk     walk
	stamper  stamper
	early    earlyStamps
	delivery delivery
	marks    marks
	acks     acks
	window   window
	prober   prober
	pacer    pacer
	start    slowStart
	overload overload
	rtt      timing
	requests requests
	repairs  repairs
	recovery recovery
	end      ending
	audit    audit
}

// New starts a configuration. Datagrams and positions are counted from 1.
func New(c Config, m *Memory, now int64) *Session {
	n := len(c.Members)
	s := &Session{setup: setup{cfg: c, tag: c.ID.Tag(), timers: c.Timers.withDefaults()}, mem: m}
	s.ids = make([]wire.ProcessorID, n)
	s.members = make([]member, n)
	s.streams = make([]stream, n)
	// With n members, a stream may need slots for n+1 histories: one for data and, if
	// its sender is the sequencer, n-1 for stamps, because each datagram of the
	// others may need a datagram of stamps. The last one is a reserve: another
	// member may learn before the sequencer that its data was released, and send
	// more, which needs stamps, too. In larger groups one datagram has the stamps
	// for several members, so they need no more slots.
	slots := ceilPowerOfTwo(min(n+1, smallGroup) * max(c.History, 1))
	for i, mb := range c.Members {
		s.ids[i] = mb.ID
		s.members[i].lastHeard = now
		s.streams[i].init(i, slots)
	}
	s.connect()
	s.walk.positions.init(n, slots)
	s.sender.init()
	s.acks.init(now)
	s.audit.conflictReported = now - reportInterval
	s.repairs.fillBudgets(now)
	s.window.divide(now)
	s.start = newSlowStart(&c)
	return s
}

// connect gives each part what it needs.
func (s *Session) connect() {
	c, p, n := &s.setup, &s.progress, &s.Counters
	s.sender = sender{setup: c, progress: p, self: &s.streams[s.cfg.Self], control: s.mem.Control, counters: n}
	s.walk = walk{setup: c, progress: p, streams: s.streams, audit: &s.audit, counters: n}
	s.stamper = stamper{
		setup: c, progress: p, streams: s.streams, members: s.members, walk: &s.walk, sender: &s.sender, window: &s.window, counters: n,
		stamped: make([]uint64, len(s.members)), handoffTo: -1, postponed: never,
	}
	s.delivery = delivery{
		setup: c, progress: p, streams: s.streams, positions: &s.walk.positions, audit: &s.audit, mem: s.mem, counters: n,
		buffers: messageBuffers{pool: s.mem.Pool, waits: &s.Counters.PoolWait},
	}
	s.marks = marks{
		setup: c, progress: p, members: s.members, streams: s.streams, positions: &s.walk.positions, sender: &s.sender,
		buffers: &s.delivery.buffers, trains: &s.repairs.trains,
	}
	s.acks = acks{
		setup: c, progress: p, members: s.members, walk: &s.walk, stamper: &s.stamper, sender: &s.sender, overload: &s.overload,
		window: &s.window, rtt: &s.rtt, counters: n,
	}
	s.rtt = timing{setup: c, roundTrip: roundTrip{s.timers.RoundTrip}}
	s.window = window{setup: c, members: s.members, rtt: &s.rtt, scale: fullScale}
	s.prober = prober{
		setup: c, progress: p, members: s.members, window: &s.window, losses: &s.requests.losses.losses, rtt: &s.rtt, counters: n,
		controller: congestion.New(len(s.members), s.cfg.Window),
	}
	s.overload = overload{rtt: &s.rtt, counters: n}
	s.requests = requests{
		setup: c, members: s.members, streams: s.streams, walk: &s.walk, sender: &s.sender, rtt: &s.rtt, audit: &s.audit,
		window: &s.window, counters: n, next: never,
	}
	s.repairs = repairs{
		setup: c, progress: p, members: s.members, streams: s.streams, sender: &s.sender, rtt: &s.rtt, audit: &s.audit, counters: n,
		next: never,
	}
	s.recovery = recovery{
		setup: c, progress: p, members: s.members, streams: s.streams, positions: &s.walk.positions, sender: &s.sender,
		repairs: &s.repairs, rtt: &s.rtt, counters: n,
	}
	s.end = ending{progress: p, streams: s.streams, positions: &s.walk.positions, walk: &s.walk, delivery: &s.delivery}
	s.audit = audit{
		setup: c, progress: p, members: s.members, streams: s.streams, positions: &s.walk.positions, counters: n,
		digests: make([]digestCheck, len(s.members)),
	}
}

func ceilPowerOfTwo(n int) int {
	p := 1
	for p < n {
		p <<= 1
	}
	return p
}

// Deadline returns when the next Step is due if nothing arrives before. A time
// that has passed means at once.
func (s *Session) Deadline() int64 {
	if s.phase != running {
		return never
	}
	canSend := s.sender.needsCredit && s.credit() > 0 // the last step's deliveries made room
	// The application has released something that gives a sender credit. A
	// single member must look for itself: no acknowledgement will wake it.
	canRelease := (s.sender.needsCredit || len(s.members) == 1) && s.marks.canRelease()
	mustAck := s.acks.requested || s.acks.bodyChanged || s.owesStamps()
	if canSend || canRelease || mustAck || s.stamper.canHandOff() || s.prober.deferred {
		return s.now
	}
	d := min(s.acks.deadline(), s.requests.next, s.repairs.next, s.stamper.postponed)
	if s.sender.needsCredit && s.tokens() <= 0 {
		d = min(d, s.pacer.deadline(s.window.limit.Interval))
	}
	return d
}

// Step does everything that is due, and appends the datagrams to send to out.
// Their memory does not change before the next Step.
func (s *Session) Step(now int64, q Source, out *batch.SendBatch) {
	if s.phase != running {
		return
	}
	s.now = now
	s.advanceWalk()
	if s.audit.isolated {
		return
	}
	s.marks.update()
	s.probe(now, out)
	backlog := s.numberWaiting(now, q)
	s.start.update(now, &s.sender, &s.window)
	s.stamper.run(now)
	if s.sender.next > s.sender.stepFirst {
		s.advanceWalk()
		s.marks.update()
		s.sender.sendNumbered(backlog, out)
		s.acks.noteAcked(now) // their headers tell everything that an acknowledgement would
	}
	s.repairs.answerRequests(now, out)
	s.requests.requestMissing(now, out)
	if s.overload.checkRepairs(now) {
		s.reportOverload(now)
	}
	if backlog > 0 {
		s.window.noteWaiting(now, &s.members[s.cfg.Self], backlog)
	}
	if s.walk.isSequencer() && s.window.review(now, s.acks.body.sharesSentAt) {
		s.acks.requested = true
	}
	s.acks.acknowledge(now, backlog, out)
	s.repairs.reportPaths()
	s.Counters.WalkLag.Record(int64(s.Counters.Kept + s.Counters.Sent - s.Counters.Positions))
	if batch.Invariants {
		s.assertInvariants()
	}
}

func (s *Session) controlsCongestion() bool { return s.cfg.Congestion && len(s.members) > 1 }

// probe sends the probe or the answer that congestion control needs, if one is due.
func (s *Session) probe(now int64, out *batch.SendBatch) {
	if !s.controlsCongestion() || s.owesStamps() { // early stamps must be sent first
		return
	}
	sending := 0
	if now < s.members[s.cfg.Self].waitsUntil {
		sending = max(s.credit(), 0)
	}
	if c, to, due := s.prober.step(now, s.walk.isSequencer(), sending); due {
		s.acks.sendProbe(now, to, c, out)
	}
}

// numberWaiting appends the early stamps and then the queue to the stream. It returns how many datagrams are
// still in the queue.
func (s *Session) numberWaiting(now int64, q Source) (backlog int) {
	s.sender.stepFirst = s.sender.next
	if s.owesStamps() {
		s.numberEarlyStamps(now, q)
	}
	return s.numberDatagrams(now, q)
}

// numberDatagrams takes datagrams from the queue and appends them to the
// stream, as many as there is credit for. A datagram that has a number never
// waits for credit: others would ask for it. It returns how many are still in
// the queue.
//
// The queue writes datagrams directly to their slots in sender.packed. That is a
// ring, so a second call is needed where its end is reached.
func (s *Session) numberDatagrams(now int64, q Source) (backlog int) {
	for more := true; more; {
		credit := s.credit()
		s.sender.reach(credit)
		free := s.sender.packed[s.sender.next&s.sender.self.mask : s.sender.self.mask+1]
		free = free[:min(max(credit, 0), len(free))]
		var n int
		n, backlog = q.Take(free)
		for range n {
			s.numberNext(now)
		}
		more = n > 0 && n == len(free) && (n < credit || backlog > 0) // short datagrams leave some credit
	}
	if s.sender.needsCredit = backlog > 0 && s.credit() <= 0; s.sender.needsCredit {
		s.Counters.CreditWait++
		if !s.sender.slotFree() {
			s.Counters.SlotWait++
		}
	}
	return backlog
}

// numberNext gives the next number to the datagram that the queue has written to
// its slot.
func (s *Session) numberNext(now int64) {
	packed := &s.sender.packed[s.sender.next&s.sender.self.mask]
	s.sender.countData(packed)
	h := wire.Header{First: packed.First}
	h.Summarize(packed.Bytes[wire.HeaderBytes:])
	s.noteOwnData(now, s.sender.append(&h, packed, packed))
}

// noteOwnData notes that a datagram with messages of this processor has entered its stream.
func (s *Session) noteOwnData(now int64, sl *slot) {
	s.members[s.cfg.Self].lastActive = now
	s.delivery.readAhead(s.sender.self, sl)
	s.Counters.SentData++
}

// reportOverload makes this step's acknowledgement report that this processor was overloaded again.
func (s *Session) reportOverload(now int64) {
	s.acks.bodyChanged = true
	if s.walk.isSequencer() {
		s.window.shrink(now)
	}
}

// credit returns how many data datagrams this processor may send now. It may be negative.
func (s *Session) credit() int {
	share := s.members[s.cfg.Self].share
	credit := min(s.sender.credit(share), s.tokens())
	if s.controlsCongestion() && !s.cfg.FixedWindow {
		credit = min(credit, s.start.credit(&s.sender))
	}
	switch burst := s.window.burst(share); {
	case burst >= share:
		return credit
	case s.walk.isSequencer(): // its data needs no stamp, so it waits for the acknowledgements, which take longer
		return min(credit, s.sender.credit(burst*3/2))
	default:
		return min(credit, burst-int(s.sender.next-1-s.sender.self.placed))
	}
}

// tokens returns how many datagrams the pacing allows now.
func (s *Session) tokens() int {
	return s.pacer.credit(s.now, s.window.limit.Interval, s.sender.data+s.Counters.Retransmits)
}

// Deliver returns what can be delivered since the last call, in the order of
// delivery. The slice is valid until the next call.
func (s *Session) Deliver() []Delivery { return s.delivery.deliver() }
