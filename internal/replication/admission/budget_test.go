package admission

import "testing"

// newMeasuredBudget returns the Budget of a machine that needs 1 ms for a command.
func newMeasuredBudget(commitTime int64) *Budget {
	b := NewBudget()
	for range 200 {
		b.NoteApplied(1, 1*ms)
		b.commit(commitTime)
	}
	return b
}

func (b *Budget) commit(took int64) {
	b.NoteSubmitted(0, 1)
	if b.Awaits(1) {
		b.NoteCommitted(took)
	}
}

func wantAbout(t *testing.T, what string, got, want int) {
	t.Helper()
	if got < want || got > want+minShare {
		t.Errorf("%s is %d, want about %d", what, got, want)
	}
}

func TestSourcesShareTheWorkOfTwoCommits(t *testing.T) {
	b := newMeasuredBudget(250 * ms)
	wantAbout(t, "the limit of a lone source", b.Limit(0), 550)
	wantAbout(t, "the limit beside others", b.Limit(300), 250)
	wantAbout(t, "the limit beside a flood", b.Limit(1e6), 50)
}

func TestOutliersDoNotSetTheBudget(t *testing.T) {
	b := newMeasuredBudget(5 * ms)
	b.NoteApplied(1, 1000*ms) // a slow command
	b.NoteApplied(1, 80*ms)   // a pause for garbage collection
	b.commit(20_000 * ms)     // an outage
	wantAbout(t, "the limit", b.Limit(0), 60)
}

func TestOutagesDoNotDisableTheBudget(t *testing.T) {
	wantAbout(t, "the limit", newMeasuredBudget(60_000*ms).Limit(0), 1050)
}

func TestBudgetFollowsTheMachine(t *testing.T) {
	b := newMeasuredBudget(0)
	for range 15 {
		b.NoteApplied(1, 10*ms)
	}
	wantAbout(t, "the limit of a slower machine", b.Limit(0), 5)
	b.NoteApplied(10_000, 0)
	wantAbout(t, "the limit of a faster machine", b.Limit(0), 10_000)
}
