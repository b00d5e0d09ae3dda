package slowreader

import (
	"testing"
	"time"

	"stampede/wire"
)

func TestReaderMayBeStuckOnlyWhileItWaitsAndReceivesNothing(t *testing.T) {
	var r Reader
	for _, c := range []struct {
		name             string
		received         uint64
		waits            bool
		blocked, isStuck bool
	}{
		{"it only pauses", 0, false, false, false},
		{"a call waits", 0, true, true, false},
		{"it still does", 0, true, true, true},
		{"another goroutine receives", 1, true, false, false},
	} {
		r.Update(200*time.Millisecond, c.received, 1, 2, c.waits)
		if r.IsBlocked() != c.blocked || r.MayBeStuck() != c.isStuck {
			t.Errorf("%s: %+v", c.name, r)
		}
	}
}

func TestRemediesOfTwoCyclesInARow(t *testing.T) {
	const self = 1
	own, remote := []wire.ProcessorID{self}, []wire.ProcessorID{self, 2}
	for _, c := range []struct {
		name  string
		room  int
		facts CycleFacts
		want  [2]Remedy
	}{
		{"no cycle", 0, CycleFacts{}, [2]Remedy{NoRemedy, NoRemedy}},
		{"it floods itself", 1, CycleFacts{Debtors: own}, [2]Remedy{Relieve, Fail}},
		{"it holds the transport", 1, CycleFacts{HoldsTransport: true}, [2]Remedy{Relieve, Fail}},
		{"a client floods itself", 1, CycleFacts{Debtors: own, IsRouted: true}, [2]Remedy{Relieve, Relieve}},
		{"two hosts", 1, CycleFacts{Debtors: remote}, [2]Remedy{Relieve, Relieve}},
		{"at the limit", 0, CycleFacts{Debtors: remote}, [2]Remedy{Fail, Fail}},
	} {
		r := Reader{Backlog: Backlog{Room: c.room}}
		c.facts.Self = self
		if got := [2]Remedy{r.BreakCycle(&c.facts), r.BreakCycle(&c.facts)}; got != c.want {
			t.Errorf("%s: the remedies are %v, want %v", c.name, got, c.want)
		}
	}
}
