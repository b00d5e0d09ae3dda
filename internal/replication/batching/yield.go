package batching

// A flood of commands would leave too little of the links for a replica that catches up. So while Core.Allowance sets
// a limit, batches are submitted in rounds (round.go), and a flood begins the next round only when the allowance covers
// all earlier ones. A steady load does not wait for that: it sets its own rate, so its commands would only pile up.
//
// catchup.go in package replication says where the allowance comes from.

const (
	// maxCredit limits the allowance that a flood can save.
	maxCredit = 1 << 20
	// maxCarry limits the debt of load.reserve, and that of the credit while the load need not yield. Each batch is
	// charged to both, although one of them suffices for it.
	maxCarry = largeBatchBytes
)

// yield limits a flood to the allowance.
type yield struct {
	load    load
	round   round
	until   int64 // time up to which the allowance is a limit
	allowed int64 // the allowance when it was last asked for
	credit  int64 // bytes of it that are not used; negative if the present round has used more
}

// refresh takes the present allowance.
func (y *yield) refresh(allowed, until int64) {
	y.credit = min(y.credit+allowed-y.allowed, maxCredit)
	y.allowed = allowed
	y.until = until
}

// limited reports whether the allowance is a limit, so that batches are submitted in rounds.
func (y *yield) limited(now int64) bool { return now < y.until }

// needsCredit reports whether the next round must wait until the allowance has grown.
func (y *yield) needsCredit() bool { return y.credit <= 0 && y.load.mustYield() }

func (y *yield) beginRound() { y.round = round{} }

// admits reports whether a batch may be submitted in the present round.
func (y *yield) admits(kind Kind, bytes int) bool {
	return kind == Reads || y.round.hasRoom(kind.pool(), bytes)
}

// noteSubmitted notes a batch. Reads never wait for credit, so they use none: otherwise they could use all of it.
func (y *yield) noteSubmitted(now int64, kind Kind, bytes int) {
	if kind != Reads {
		y.charge(now, kind.pool(), bytes)
	}
	y.load.noteSubmitted(bytes)
}

// charge takes a batch out of the credit. Without a limit it leaves no debt, for which all lanes would wait when the next
// transfer begins.
func (y *yield) charge(now int64, pool, bytes int) {
	y.credit -= int64(bytes)
	if !y.limited(now) {
		y.credit = max(y.credit, 0)
		return
	}
	y.round.add(pool, bytes)
	if !y.load.mustYield() {
		y.credit = max(y.credit, -maxCarry)
	}
}
