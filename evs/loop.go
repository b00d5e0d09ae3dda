package evs

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"time"

	"stampede/batch"
	"stampede/internal/protocol/core"
	"stampede/internal/protocol/member"
	"stampede/internal/protocol/seal"
	"stampede/order"
	"stampede/wire"
)

// loop is the state of the passes. Like the sockets, it belongs to the holder of polling.turn.
type loop struct {
	core     *core.Core
	sealer   *seal.Sealer  // encrypts and decrypts datagrams; nil without encryption
	overruns func() uint64 // returns the total of packets that the network has dropped for lack of receive buffer space
	arrivals []batch.Received
	loans    []*batch.Loan    // records of the zero-copy sends that finished in the last loop pass; the next pass recycles them
	rest     []order.Delivery // deliveries (runs of messages) that the last loop pass had no time to offer to the handles; see offersPerPass
	message  messageGroups    // destination groups of the message that is being offered to the handles, indexed for matching
	more     bool             // whether there may be events that were not offered to the handles yet
	handed   uint64           // deliveries (runs of messages) offered to the handles in all configurations; control messages count, too
	released uint64           // number of deliveries (runs of messages) that all handles had released when the protocol last ran
	held     int              // bytes of the reassembly pool that are pinned because programs may still read them
	looked   int64            // time (ns) of the last check for slow handles; see lookAfterHandles
	waiting  int              // number of goroutines that were blocked in a send or in Flush at the end of the last loop pass
	leaving  bool             // whether the application's call of Leave was passed to the protocol
	fatal    error            // error that ends this processor after the present loop pass; nil while it can go on

	counters  loopCounters
	published int64 // time (ns) at which the counters were last copied for Stats and Metrics
	began     int64 // time (ns) at which the present pass of the event loop began
	until     int64 // deadline (ns) of the event loop's last wait, until the next pass begins; 0 if the loop did not wait

	poll pollTimes

	soleOnHost  bool             // whether multicast needs no loopback copy: no other member runs on this host, and the interface is not loopback
	lastMembers []netip.AddrPort // addresses of the other members at the last check whether one of them runs on this host

	routes       map[netip.Addr]int // cached index of the network link that leads to each address; -1 if none does
	routesExpire int64              // time (ns) at which the cache of links by address is emptied

	keyChange      uint32 // number of the latest known change of the encryption keys, normally its Unix time in seconds; 0 if none
	nextKeyWarning int64  // earliest time (ns) for the next warning that another processor does not accept this one's key
	dropped        []seal.ID
	reportedKeys   []string // IDs of the valid encryption keys at the start or the last logged change; nil forces the next to be logged
}

func (l *loop) init(p *Processor, mc member.Config) (err error) {
	l.core = core.New(core.Config{
		Member: mc, Sealer: l.sealer, MaxSegments: p.facts.MaxSegments, MaxTrainBytes: p.facts.MaxTrainBytes,
	}, &p.mem.Memory, p.now())
	l.arrivals = make([]batch.Received, core.ArrivalsPerPass)
	l.message.set = map[Group]struct{}{}
	l.overruns = func() uint64 { return 0 }
	if n, ok := p.net.(interface{ Overruns() uint64 }); ok {
		l.overruns = n.Overruns
	}
	p.out, err = newSendQueue(p.cfg.queue(mc.Datagram), p.mem.send)
	return err
}

// key returns the ID of the key that seals datagrams, or "" if they are in the clear.
func (l *loop) key() string {
	if l.sealer == nil {
		return ""
	}
	return l.sealer.Keys()[0].String()
}

// now is the loop's clock in ns.
func (p *Processor) now() int64 { return int64(time.Since(p.start)) + 1 }

// wallTime converts a time of the loop's clock. It starts from now, not from p.start, because the host
// may have set its clock since.
func (p *Processor) wallTime(now time.Time, t int64) time.Time {
	return now.Add(time.Duration(t) - now.Sub(p.start))
}

// run is the loop's goroutine.
func (p *Processor) run() {
	p.loopID.Store(goroutineID())
	unpin, err := pin(p.cfg.Socket.CPUs)
	if err == nil {
		err = p.loopUntilClosed()
		unpin()
	}
	p.fail(err)
	p.shut()
}

func (p *Processor) loopUntilClosed() error {
	for !p.closing.Load() {
		if p.polling.active.Load() && !p.needsLoop() {
			p.rest()
			if p.closing.Load() {
				break
			}
		}
		if p.pollRouter() {
			if err := p.spinForRouter(); err != nil {
				return err
			}
			continue
		}
		now := p.now()
		p.loop.beginPass(now)
		n, err := p.pass(now)
		if err != nil {
			return err
		}
		if n == len(p.loop.arrivals) {
			continue // there may be more arrivals
		}
		if err := p.sleep(now); err != nil {
			return err
		}
	}
	return nil
}

// beginPass counts a pass, and records how long the last pass and the wait after it took.
// The loop reads its clock once a pass.
func (l *loop) beginPass(now int64) {
	c := &l.counters
	c.Passes++
	if l.began != 0 {
		c.TurnTime.Record(now - l.began)
		switch {
		case l.until == 0:
			c.PassTime.Record(now - l.began)
		case now > l.until:
			c.Pauses.Record(now - l.until)
		}
	}
	l.began, l.until = now, 0
}

// deadline returns when the next pass is due if nothing arrives and nobody sends.
func (p *Processor) deadline(now int64) int64 {
	d := min(p.loop.core.Deadline(), p.nextLook())
	if p.loop.waiting > 0 {
		d = min(d, now+wouldBlockTimeout)
	}
	if p.loop.more || p.short.Load() && p.givenBack() > p.loop.released {
		d = now // there is something to hand out, or memory to give back
	}
	return min(d, now+int64(time.Second))
}

// sleep waits for an arrival, a sender or the next deadline.
func (p *Processor) sleep(now int64) error {
	d := p.deadline(now)
	p.loop.counters.Waits++
	if d <= now {
		return p.net.Wait(0)
	}
	p.loop.until = d
	return p.net.Wait(time.Duration(d - now))
}

// fail ends the processor for a reason that is not the application's.
func (p *Processor) fail(err error) {
	if err == nil || errors.Is(err, net.ErrClosed) && p.closing.Load() {
		return
	}
	p.warn("failed", "error", err)
	p.mu.Lock()
	if p.problem == nil {
		p.problem = err
		close(p.failed)
	}
	p.mu.Unlock()
}

// pass takes in what has arrived, lets the protocol act, sends, and only then
// hands to the applications what can be delivered. It returns the number of
// arrivals. Package core has the order of these steps, and its reasons.
func (p *Processor) pass(now int64) (int, error) {
	l := &p.loop
	p.short.Store(false) // nobody need wake the loop before collect
	n, err := p.net.Receive(l.arrivals)
	if err != nil {
		return 0, err
	}
	l.core.Receive(now, l.arrivals[:n])
	if err := p.step(now); err != nil {
		return 0, err
	}
	p.distribute()
	p.serve()
	p.lookAfterHandles(now)
	p.collect(now)
	p.publish(now)
	return n, l.fatal
}

// step lets the protocol act, and sends.
func (p *Processor) step(now int64) error {
	l, c := &p.loop, p.loop.core
	p.noteStep(now)
	p.beginLeaving(now)
	l.released = p.givenBack()
	membership := c.Counters.SentOwn
	out, begun := c.Step(now, core.Input{Queue: p.out, Overruns: l.overruns(), ReleasedDeliveries: l.released})
	if begun {
		p.growReassembly(len(c.Session().Members()))
		p.publishOthers(now) // before anybody learns of the configuration
		if p.cfg.Multicast.IsValid() {
			p.updateSoleOnHost(c.MemberAddresses())
		} else if !c.Table().Several() { // otherwise the protocol names each address
			p.net.SetPeers(c.MemberAddresses())
		}
	}
	if len(out.Trains) == 0 {
		return nil
	}
	out.NoLoopback = l.soleOnHost && c.Counters.SentOwn == membership // the step has sent no membership datagram
	return p.net.Send(out)
}

// updateSoleOnHost sets soleOnHost for the addresses of a new configuration's other members. It asks the
// kernel only if the answer can have changed, so that a failover does not wait for that.
func (p *Processor) updateSoleOnHost(members []netip.AddrPort) {
	l := &p.loop
	isNew := func(a netip.AddrPort) bool { return !slices.Contains(l.lastMembers, a) }
	if !l.soleOnHost || slices.ContainsFunc(members, isNew) {
		l.soleOnHost = !p.facts.Loopback && !anyOnThisHost(members, p.facts.Local.Addr())
	}
	l.lastMembers = members
}

// offersPerPass bounds the work for handles in one pass: how often a delivery is offered to a handle. With 1,000
// handles that join a busy group, a pass could take a second otherwise, and the other members would take this processor
// for failed. A change of a group with 1,000 members counts like 1,000 offers.
const offersPerPass = 1 << 12

// distribute hands configurations and deliveries to all handles, in their order. What is left after offersPerPass
// waits for the next pass.
func (p *Processor) distribute() {
	l := &p.loop
	p.mu.Lock()
	p.runCalls()
	if keys, ok := l.core.NewerKeys(); ok {
		p.followKeys(keys)
	}
	l.more = true
	for offers := 0; offers < offersPerPass; offers += 1 + len(p.handles) {
		if len(l.rest) == 0 {
			var change *member.Change
			change, l.rest = l.core.Next()
			if change != nil {
				p.enter(change)
				continue
			}
			if len(l.rest) == 0 {
				l.more = false
				break
			}
		}
		d := &l.rest[0]
		l.rest = l.rest[1:]
		l.handed++
		l.message.groups = nil
		if d.Control() {
			offers += p.act(d)
			continue
		}
		for _, h := range p.handles {
			h.offer(d, p.view, l.handed)
		}
		offers += p.routing.routeMessages(d, p.view)
	}
	p.routing.flush()
	for _, h := range p.handles {
		h.handOver()
	}
	p.mu.Unlock()
	for _, pr := range l.core.Problems() {
		if !pr.Fatal {
			p.warn("problem", "processor", pr.ID, "address", pr.Address, "what", pr.What)
		} else if l.fatal == nil {
			l.fatal = fmt.Errorf("%w: %s", ErrDuplicateID, pr.What) // no other problem is fatal
		}
	}
}

// enter hands a configuration event to all handles. Deliveries after a transitional
// event still belong to the configuration before it.
func (p *Processor) enter(c *member.Change) {
	e := &ConfigChange{Kind: Regular, ID: configIDOf(c.ID), From: configIDOf(c.From), Members: members(c.Members), Left: members(c.Left), Joined: members(c.Joined)}
	if c.Transitional {
		e.Kind = Transitional
		p.transition = e
	} else {
		p.enterGroups(c)
		p.begin(e, c.MemberAddresses)
	}
	for _, h := range p.handles {
		h.note(e)
	}
	p.routing.routeEvent(item{config: e})
	log := p.log
	if !c.Transitional && slices.ContainsFunc(c.Left, p.isLost) {
		log = p.warn
	}
	values := []any{"kind", e.Kind.String(), "id", c.ID.String(), "from", c.From.String(), "members", len(c.Members),
		"left", memberIDs(e.Left), "joined", memberIDs(e.Joined)}
	if !c.Transitional {
		values = append(values, "datagram", c.Datagram)
	}
	log("configuration", values...)
}

// isLost reports whether a former member has not said that it leaves.
func (p *Processor) isLost(m wire.Member) bool {
	return !slices.ContainsFunc(p.stats.others, func(s member.Status) bool { return s.ID == m.ID && s.Left })
}

// begin makes e the current configuration. peers are the addresses of its other members.
func (p *Processor) begin(e *ConfigChange, peers []netip.AddrPort) {
	p.current, p.transition = e, nil
	p.fresh.noteConfiguration()
	p.addresses = p.addresses[:0]
	for _, m := range e.Members {
		at := p.net.Info().Local
		if m.ID != p.cfg.ID {
			at, peers = peers[0], peers[1:]
		}
		p.addresses = append(p.addresses, at)
	}
	p.view = &view{members: e.Members}
	select {
	case <-p.formed:
	default:
		p.self = memberOf(p.loop.core.Self())
		close(p.formed)
	}
}

func memberIDs(members []Member) []ProcessorID {
	ids := make([]ProcessorID, len(members))
	for i, m := range members {
		ids[i] = m.ID
	}
	return ids
}

// serve runs the functions of Handle.Serve, which are called on the loop's goroutine.
func (p *Processor) serve() {
	p.mu.Lock()
	handles := p.handles
	p.mu.Unlock()
	for _, h := range handles {
		if h.server.Load() != nil {
			p.serving.Lock()
			h.runServer()
			p.serving.Unlock()
		}
	}
}

// collect releases the memory of this processor's datagrams that all members have, and wakes
// goroutines that wait for that memory.
func (p *Processor) collect(now int64) {
	l, e := &p.loop, p.loop.core
	r := p.out.afterPass(now, e.Returned(), e.Ordered(), p.blockedByApp(), l.loans)
	l.loans, l.waiting = r.ended, r.waiting
	if r.sendDelay >= 0 {
		l.counters.SendDelay.Record(r.sendDelay)
	}
	if r.orderDelay >= 0 {
		l.counters.OrderDelay.Record(r.orderDelay)
	}
	p.short.Store(r.lent || e.NeedsReleases())
	if len(r.ended) > 0 {
		p.endLoans(r.ended)
	}
	if r.more {
		p.wake() // the next pass can send again
	}
	p.endLeaving()
}

// blockedByApp reports whether messages of this processor may be waiting for its own
// applications: their events fill the history, or they have not yet received the event
// of the present configuration.
func (p *Processor) blockedByApp() bool {
	s := p.loop.core.Session()
	return s != nil && (s.BlockedByApp() || p.current == nil || p.current.ID.wire().Tag() != s.Tag())
}

// beginLeaving tells the protocol that the application wants to leave.
func (p *Processor) beginLeaving(now int64) {
	if l := &p.loop; !l.leaving && p.leaving.Load() {
		l.leaving = true
		l.core.Leave(now)
	}
}

// endLeaving tells the application that the other members know that it leaves.
func (p *Processor) endLeaving() {
	l := &p.loop
	if !l.leaving || !l.core.Left() || l.more {
		return
	}
	select {
	case <-p.left:
		return
	default:
	}
	_, backlog := p.out.Take(nil)
	if s := l.core.Session(); s != nil && len(s.Members()) > 1 && (!s.MessagesStable() || backlog > 0) {
		p.unsettled = true
	}
	close(p.left)
}

// givenBack returns the number of deliveries that every handle has given back.
func (p *Processor) givenBack() uint64 {
	all := p.loop.handed
	p.mu.Lock()
	for _, h := range p.handles {
		if h.outlet != nil && h.whenFull == OverflowBlock {
			h.followOutlet()
		}
		all = min(all, h.givenBack())
	}
	p.mu.Unlock()
	return all
}

// endLoans tells handles that the memory that they have lent is theirs again.
func (p *Processor) endLoans(loans []*batch.Loan) {
	p.mu.Lock()
	for _, loan := range loans {
		for _, h := range p.handles {
			if uint32(h.id) == loan.Handle {
				h.push(item{released: loan.Number})
			}
		}
	}
	p.mu.Unlock()
}
