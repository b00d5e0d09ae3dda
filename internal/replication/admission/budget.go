package admission

import "slices"

const (
	// shareTime is the work that each source may have under way, whatever the others have.
	shareTime = 50 * ms
	// minShare lets one command be committed while another is applied, however long they take.
	minShare = 2
	// batchesPerBudget is the number of batches into which a full budget is divided, so that it is refilled before the
	// state machine runs out of work.
	batchesPerBudget = 8
	// periodTime is the work over which the speed of the state machine is measured.
	periodTime = 50 * ms
	// maxCommitTime bounds the budget after outages, which look like slow commits.
	maxCommitTime = 500 * ms
	// commitsPerCommand is for how many commits a command may wait: two, if it just misses a sync.
	commitsPerCommand = 2
	// samples is how many measurements of each kind are kept, so that one outlier has no effect.
	samples = 3

	// These hold until there are measurements.
	initialRate       = 5.0 / ms
	initialCommitTime = 200 * ms
	initialBusyTime   = 1 * ms // is added to the measured time, which says little after a few commands
)

// Budget limits the commands under way to those that keep the state machine busy: as many as it applies during two
// commits, and a little more. All sources of all replicas share that.
type Budget struct {
	rates    [samples]float64 // commands per ns in the last periods; the highest counts, so that a rare slow command does not
	measured bool             // whether a period has ended
	commands int64            // number of commands applied in the present period
	busy     int64            // time spent applying commands in the present period

	commitTimes [samples]int64 // the last times from a submission to its commit; the median counts
	timed       uint64         // serial number of the batch whose commit is being timed; 0 = none
	timedSince  int64

	share, total int
}

// NewBudget returns the Budget of a replica that has just started.
func NewBudget() *Budget {
	b := &Budget{commitTimes: [samples]int64{initialCommitTime, initialCommitTime, initialCommitTime}}
	b.NoteApplied(0, 0)
	return b
}

// Share returns how many commands a source may have under way in any case.
func (b *Budget) Share() int { return b.share }

// Limit returns how many commands a source may have under way beside those of the others.
func (b *Budget) Limit(others int) int { return max(b.share, b.total-others) }

// Batch returns how many commands a batch may have while its source has more than its limit.
func (b *Budget) Batch() int { return 1 + b.total/batchesPerBudget }

// NoteApplied notes that the state machine has been busy for some time, and has applied some commands of any replica.
func (b *Budget) NoteApplied(commands, busy int64) {
	b.commands += commands
	b.busy += busy
	switch {
	case b.busy >= periodTime && b.commands > 0:
		b.rates = [samples]float64{b.rates[1], b.rates[2], float64(b.commands) / float64(b.busy)}
		b.measured = true
		b.commands = 0
		b.busy = 0
	case !b.measured: // A fast machine may need hours for its first period.
		rate := initialRate + float64(b.commands)/float64(b.busy+initialBusyTime)
		b.rates = [samples]float64{rate, rate, rate}
	}
	b.update()
}

// NoteSubmitted notes the submission of a batch. Serial numbers ascend, and are not 0.
func (b *Budget) NoteSubmitted(now int64, serial uint64) {
	if b.timed == 0 {
		b.timed = serial
		b.timedSince = now
	}
}

// Awaits reports whether NoteCommitted must be called, now that the batches up to a serial number are committed.
// Only one batch is timed at a time, so that the caller seldom reads its clock.
func (b *Budget) Awaits(committed uint64) bool { return b.timed != 0 && b.timed <= committed }

// NoteCommitted notes the time at which Awaits has become true.
func (b *Budget) NoteCommitted(now int64) {
	b.commitTimes = [samples]int64{b.commitTimes[1], b.commitTimes[2], min(now-b.timedSince, maxCommitTime)}
	b.timed = 0
	b.update()
}

func (b *Budget) update() {
	// The present period already proves a lower bound, so a machine that has become faster need not wait for its end.
	rate := max(slices.Max(b.rates[:]), float64(b.commands)/periodTime)
	times := b.commitTimes
	slices.Sort(times[:])
	commandsIn := func(time int64) int { return minShare + int(min(rate*float64(time), 1<<30)) }
	b.share = commandsIn(shareTime)
	b.total = commandsIn(shareTime + commitsPerCommand*times[samples/2])
}
