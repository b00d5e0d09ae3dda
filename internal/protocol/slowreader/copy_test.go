package slowreader

import "testing"

func TestCheckCopiesOnlyWithAReason(t *testing.T) {
	type f = *CopyFacts
	for _, c := range []struct {
		name   string
		change func(f) // changes the facts of a full backlog that delays others while memory is short
		want   CopyReason
	}{
		{"a full backlog", func(f) {}, BecomesDebt},
		{"at an extra check", func(f f) { f.Periodic = false }, BecomesDebt},
		{"a prompt reader", func(f f) { f.IsBehind = false }, NoCopy},
		{"no memory is wanted", func(f f) { f.LowMemory = false }, NoCopy},
		{"a lender waits", func(f f) { f.LowMemory, f.Lent = false, true }, BecomesDebt},
		{"debtors go on sending", func(f f) { f.LowMemory, f.HasDebtors = false, true }, BecomesDebt},
		{"debtors at an extra check", func(f f) { f.LowMemory, f.HasDebtors, f.Periodic = false, true, false }, NoCopy},
		{"the check has copied enough", func(f f) { f.HasBudget = false }, NoCopy},
		{"debts are off", func(f f) { f.MayCharge = false }, NoCopy},
		{"a backlog at its limit", func(f f) { f.MayGrow = false }, NoCopy},
		{"high compression", func(f f) { f.HighlyCompressed = true }, NoCopy},
		{"a plain flood", func(f f) { f.InPlainFlood = true }, NoCopy},
		{"a short backlog needs no debts", func(f f) { f.Excess, f.MayCharge, f.HighlyCompressed = 0, false, true }, FitsQueue},
		{"a short backlog of a prompt reader", func(f f) { f.Excess, f.IsBehind = 0, false }, NoCopy},
		{"a relief overrides the exceptions", func(f f) { *f = CopyFacts{IsRelieved: true, Backlog: f.Backlog, HighlyCompressed: true} }, RelievesCall},
		{"but not the limit", func(f f) { f.IsRelieved, f.MayGrow = true, false }, NoCopy},
		{"OverflowDisconnect", func(f f) { f.Disconnects, f.IsBehind = true, false }, DisconnectPolicy},
		{"OverflowDisconnect causes no debts", func(f f) { f.Disconnects, f.Periodic = true, false }, NoCopy},
		{"an ended configuration", func(f f) { f.HoldsEnded, f.MayGrow = true, false }, ConfigurationEnded},
		{"its reader has had no time", func(f f) { f.HoldsEnded, f.HighlyCompressed, f.Periodic = true, true, false }, NoCopy},
		{"its reader reads", func(f f) { *f = CopyFacts{Periodic: true, HoldsEnded: true} }, NoCopy},
		{"its reader is idle", func(f f) { *f = CopyFacts{Periodic: true, HoldsEnded: true, IsIdleOrFull: true} }, ConfigurationEnded},
	} {
		facts := CopyFacts{
			Periodic: true, LowMemory: true, HasBudget: true, MayCharge: true, Excess: 1, MayGrow: true, IsBehind: true,
		}
		c.change(&facts)
		if got := facts.Reason(); got != c.want {
			t.Errorf("%s: %v, want %v", c.name, got, c.want)
		}
	}
}

func TestFloodIsPlainOnlyWhileItDelaysNobodyElse(t *testing.T) {
	for facts, want := range map[FloodFacts]bool{
		{IsFull: true}:                     true,
		{}:                                 false,
		{IsFull: true, DelaysOthers: true}: false,
		{IsFull: true, HasStopped: true}:   false,
		{IsFull: true, IsForced: true}:     false,
	} {
		if got := facts.IsPlain(); got != want {
			t.Errorf("%+v: %v, want %v", facts, got, want)
		}
	}
}
