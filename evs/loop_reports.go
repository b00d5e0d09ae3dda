package evs

import (
	"cmp"
	"iter"
	"math"

	"stampede/internal/protocol/core"
	"stampede/internal/protocol/member"
	"stampede/internal/protocol/slowreader"
	"stampede/order"
	"stampede/wire"
)

// Each handle has an account of the messages that do not fit into its queue. After a check of the backlogs, the loop reports
// these debts to all members. It reads their reports, and its own, into a board, which works the gates of the send queue.

// debtInterval is the shortest time, in ns, between two checks of the debts, for each member. Each check can cause a report to
// all members.
const debtInterval = 200_000

// reports is what the loop knows of the slow readers of all members.
type reports struct {
	board *slowreader.Board

	hasDebtors bool  // whether the last check has found a debt to a handle, or a notice that is still to be ended
	renews     bool  // whether a configuration has begun after the last report
	dueAt      int64 // time (ns) from which a pass makes a check, even if no periodic one is due

	periodAt int64             // time (ns) at which the gates have last ended a period
	waits    []slowreader.Wait // result of that, until it is reported
}

// checkSoon makes the present pass check the backlogs.
func (r *reports) checkSoon() { r.dueAt = 0 }

// chargingSession returns the session whose members are charged, or nil if no sender may be charged now.
func (l *loop) chargingSession() *order.Session {
	if s := l.core.Session(); s != nil && l.core.UsesNotices() && !l.treatsAllAsOld() {
		return s
	}
	return nil
}

// hasChargedCopies reports whether the handle's account counts. It does not once the program has read all copies, because
// the handle holds the rest of the backlog, and slows the senders in that way.
func (h *local) hasChargedCopies() bool {
	return h.inLoop.account.Bytes() > 0 && h.done.Load() < h.inLoop.lag.Copied && !h.closed.Load()
}

// report tells all members what they need to know after a check.
func (l *loop) report(c *backlogCheck) {
	r := &l.reports
	if c.now-r.periodAt >= slowreader.Period {
		r.periodAt = c.now
		r.board.Expire(c.now)
		r.waits = l.out.EndPeriod(c.now)
		l.readers.noteWaits(c.now, r.waits)
	}
	senders := l.countDebtors(c)
	r.dueAt = math.MaxInt64
	if r.hasDebtors {
		r.dueAt = c.now + int64(len(c.session.Members()))*debtInterval
	}
	hasNews := r.hasDebtors || r.renews || len(r.waits) > 0
	if !hasNews || !l.core.UsesNotices() || !l.out.MayReport() {
		return
	}
	report := slowreader.Report{Waits: r.waits}
	if own := l.cfg.Limits.SendQueueBytes; r.renews && own > core.DefaultSendQueue {
		report.SendQueue = own
	}
	l.addNotices(&report, c, senders)
	r.waits = nil
	r.renews = false
	if messages := report.Messages(); len(messages) > 0 {
		l.out.Report(messages)
		for _, m := range messages { // The own senders need not wait for the delivery.
			r.board.Read(c.now, l.core.Self().ID, m)
		}
	}
}

// countDebtors sets reports.hasDebtors, and returns the number of senders in all accounts. It also lets the limits of each
// backlog grow by the send queues of its senders, which are part of their windows.
func (l *loop) countDebtors(c *backlogCheck) (senders int) {
	r := &l.reports
	r.hasDebtors = false
	for _, h := range l.fanout.busy {
		account := &h.inLoop.account
		var queues int64
		for id := range account.Senders() {
			senders++
			queues += int64(cmp.Or(r.board.SendQueue(id), core.DefaultSendQueue))
		}
		h.senderQueues.Store(queues)
		if !l.core.UsesNotices() {
			account.Withdraw()
		}
		r.hasDebtors = r.hasDebtors || account.HasNotice() || c.charging != nil && h.hasChargedCopies()
	}
	return senders
}

// addNotices adds the notices that are due to a report. The accounts have so many senders altogether.
func (l *loop) addNotices(report *slowreader.Report, c *backlogCheck, senders int) {
	facts := slowreader.NoticeFacts{
		Now: c.now, Renews: l.reports.renews,
		Window: slowreader.Window(c.session.ShareBytes(), int64(l.cfg.Limits.HistoryBytes), senders),
	}
	awaited := l.out.Awaited()
	for _, h := range l.fanout.busy {
		side, isOwed := &h.inLoop, h.hasChargedCopies()
		if !isOwed && !side.account.HasNotice() {
			continue
		}
		n := slowreader.Notice{Handle: h.id, AllGroups: h.filter.Load().all}
		if side.lag.IsSilent() {
			n.WaitsFor = awaited
		} else if side.lag.IsBlocked() {
			n.WaitsFor = h.sender.Awaited()
		}
		side.account.Notify(report, n, isOwed, &facts)
	}
}

// readReport acts on a control message of the kind controlReport.
func (l *loop) readReport(d *order.Delivery) {
	if from := l.current.Members[d.Member].ID; from != l.core.Self().ID && l.core.UsesNotices() {
		l.reports.board.Read(l.began, from, d.Message)
	}
}

// renewReports is called when the handles get a regular configuration.
func (l *loop) renewReports(c *member.Change) {
	l.reports.board.Enter(c.Members, c.Joined, l.core.UsesNotices())
	l.reports.renews = true
	l.reports.checkSoon() // A member that has come back does not know its debt.
}

// groupsOf is slowreader.Gates.GroupsOf. Only the loop changes the table, so the loop needs no lock for it.
func (p *Processor) groupsOf(reader slowreader.ID) iter.Seq[wire.Group] {
	return p.fanout.table.GroupsOf(reader.Processor, reader.Handle)
}

// breakCycle lets the backlog of a blocked handle grow if the handle waits for itself, or else fails its calls.
func (l *loop) breakCycle(h *local, c *backlogCheck) {
	side, self := &h.inLoop, l.core.Self().ID
	if c.session == nil || side.lag.Backlog.Excess == 0 || h.whenFull == OverflowDisconnect || !h.reading.TryLock() {
		return
	}
	defer h.reading.Unlock()
	if !side.lag.MayBeStuck() { // The last relief lasts.
		h.copyUpTo(c.handed, l.mem, &c.copier)
		return
	}
	facts := slowreader.CycleFacts{
		Self: self, Debtors: l.reports.board.Debtors(slowreader.ID{Processor: self, Handle: h.id}), IsRouted: h.outlet != nil,
		HoldsTransport: h.holdsDeliveries() && (l.blockedByApp() || h.full.Load()),
		Sent:           c.sent, Share: c.session.ShareBytes() / int64(c.session.DatagramBytes()),
	}
	switch side.lag.BreakCycle(&facts) {
	case slowreader.Relieve:
		h.copyUpTo(c.handed, l.mem, &c.copier)
		side.account.Forgive(facts.Debtors, side.lag.Backlog.Room)
	case slowreader.Fail:
		h.quick.begin()
		h.sender.Fail()
	}
}
