package slowreader

import (
	"cmp"
	"slices"

	"stampede/internal/protocol/debt"
)

// These are times in ns.
const (
	// trickleInterval is the time after which even a small change of a heavy debt gets a notice, so that the sender of a
	// very slow reader goes on steadily.
	trickleInterval = 50_000_000

	// repeatInterval is the time after which a notice is repeated. That corrects one that was false, or was lost at a
	// configuration change.
	repeatInterval = 1_000_000_000
)

const (
	// stepsPerWindow limits the notices, which each member must read: one is due when this fraction of a window has moved.
	stepsPerWindow = 8

	// commonHistories limits all windows of a processor's readers together, in units of its history.
	commonHistories = 3

	// minWindow is the size to which that limit can shrink a window. Smaller ones would need a notice for nearly each message.
	minWindow = 64 << 10
)

// Window returns the window of a processor's readers, whose ledgers have so many senders altogether. share is the part of
// the history that each member may fill.
func Window(share, history int64, senders int) int {
	common := commonHistories * history / int64(max(senders, 1))
	return int(min(share, max(common, minWindow), maxBytes))
}

// An Account has what the members owe a reader, and what they were last told of it. The zero value has no debts.
type Account struct {
	debt.Ledger

	stands   bool  // whether the last notice had debts
	toldAt   int64 // time (ns) of that notice
	waitsFor []ID  // its field WaitsFor
}

// HasNotice reports whether the members take the reader for full. They must get another notice even if it is closed.
func (a *Account) HasNotice() bool { return a.stands }

// Withdraw notes that the members have dropped the last notice, because one of them obeys none.
func (a *Account) Withdraw() { a.stands = false }

// NoticeFacts is what a check knows of all readers of a processor.
type NoticeFacts struct {
	Now    int64
	Window int  // result of the function Window
	Renews bool // whether the configuration has begun after the last report, so that some member may lack the notices
}

// Notify adds a notice about the reader to r, if the members need one. n has its fields Handle, AllGroups and WaitsFor.
// isOwed says whether the ledger counts.
func (a *Account) Notify(r *Report, n Notice, isOwed bool, f *NoticeFacts) {
	heaviest := 0
	if isOwed {
		for _, bytes := range a.Debts() {
			heaviest = max(heaviest, bytes)
		}
	}
	if !a.isDue(heaviest, n.WaitsFor, f) {
		return
	}
	a.stands = heaviest > 0
	a.toldAt = f.Now
	a.waitsFor = n.WaitsFor
	a.Moved = 0
	if a.stands {
		for sender, bytes := range a.Debts() {
			n.Debts = append(n.Debts, Debt{Member: sender, Bytes: bytes, Through: a.Through(sender)})
		}
		slices.SortFunc(n.Debts, func(a, b Debt) int { return cmp.Compare(a.Member, b.Member) })
	}
	n.Window = f.Window
	r.Notices = append(r.Notices, n)
}

// isDue reports whether the members need a notice, given the greatest debt of any of them.
func (a *Account) isDue(heaviest int, waitsFor []ID, f *NoticeFacts) bool {
	step, age := max(f.Window/stepsPerWindow, 1), f.Now-a.toldAt
	if !a.stands {
		return heaviest >= step
	}
	hasChanged := heaviest == 0 || a.Moved >= step || !slices.Equal(waitsFor, a.waitsFor)
	trickles := a.Moved > 0 && heaviest >= f.Window/2 && age >= trickleInterval
	return hasChanged || trickles || f.Renews || age >= repeatInterval
}
