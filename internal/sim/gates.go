package sim

import (
	"stampede/internal/protocol/member"
	"stampede/internal/protocol/slowreader"
	"stampede/order"
	"stampede/wire"
)

// A processor reports the debts to its application, and obeys the reports of all, with the code that package evs uses. Each
// application is one reader that gets all groups.

// readerHandle is the handle of each application.
const readerHandle = 1

// gates is what a processor knows of the slow readers of all members.
type gates struct {
	slowreader.Gates
	board  *slowreader.Board
	turn   slowreader.Turn // of the oldest message that waits
	renews bool            // whether a configuration has begun after the last report
}

func newGates(n *node) *gates {
	g := &gates{Gates: slowreader.Gates{Queue: gateQueue{n}}}
	g.board = slowreader.NewBoard(n.id, &g.Gates)
	return g
}

// gateQueue is the send queue of a node as its gates see it.
type gateQueue struct{ n *node }

func (q gateQueue) Extent() (limit, queued int, newest uint64) {
	return int(q.n.set.Queue), q.n.queue.Queued(), uint64(len(q.n.record.sent))
}

// passesGates reports whether a message may enter the send queue.
func (n *node) passesGates(m *slowreader.Message) bool {
	return !n.gates.Any() || n.gates.Ask(m, &n.gates.turn)
}

// report sends a notice about the application, if one is due.
func (w *world) report(n *node) {
	g, account := n.gates, &n.app.backlog.account
	if !n.core.UsesNotices() {
		account.Withdraw()
		return
	}
	if n.leaving || !n.queue.MayReport() {
		return
	}
	s := n.core.Session()
	facts := slowreader.NoticeFacts{Now: n.clock.at(w.Now), Window: int(s.ShareBytes()), Renews: g.renews}
	g.renews = false
	var r slowreader.Report
	account.Notify(&r, slowreader.Notice{Handle: readerHandle, AllGroups: true}, true, &facts)
	for _, m := range r.Messages() {
		w.sendReport(n, m)
		g.board.Read(facts.Now, n.id, m)
	}
}

// sendReport queues a control message of a report.
func (w *world) sendReport(n *node, m []byte) {
	n.queue.Report(m)
	n.record.sent = append(n.record.sent, message{guarantee: wire.FIFO, control: m})
	if n.queue.NoteAppended() {
		w.wake(n, w.Now+n.cost)
	}
}

// readReport applies the control message of another member's report.
func (w *world) readReport(n *node, d *order.Delivery) {
	if from := n.config.Members[d.Member].ID; from != n.id && n.core.UsesNotices() {
		n.gates.board.Read(n.clock.at(w.Now), from, d.Message)
	}
}

// enterGates is called when a node enters a regular configuration.
func (n *node) enterGates(c *member.Change) {
	n.gates.board.Enter(c.Members, c.Joined, n.core.UsesNotices())
	n.gates.renews = true
}
