package member

import "testing"

// reachable returns the phases that a processor can get to from p, without the phases that avoid
// lists.
func reachable(p phase, avoid ...phase) map[phase]bool {
	found := map[phase]bool{p: true}
	for _, a := range avoid {
		found[a] = false
	}
	for again := true; again; {
		again = false
		for from, ok := range found {
			for e := range numTriggers {
				if to, changes := next(from, e); ok && changes {
					if _, known := found[to]; !known {
						found[to], again = true, true
					}
				}
			}
		}
	}
	return found
}

// TestNoConfigurationWithoutRecovery: a configuration begins only after Commit and Recovery.
func TestNoConfigurationWithoutRecovery(t *testing.T) {
	if !reachable(gathering)[operating] {
		t.Error("Gather never leads to a configuration")
	}
	for _, p := range []phase{committing, recovering} {
		if reachable(gathering, p)[operating] {
			t.Errorf("a configuration can begin without %v", p)
		}
	}
}

// TestPhasesEnd: a processor can gather again and can leave in each phase, and does nothing more
// when it has left.
func TestPhasesEnd(t *testing.T) {
	for p := range gone {
		if to := reachable(p); !to[gathering] || !to[gone] {
			t.Errorf("%v leads to %v", p, to)
		}
	}
	if to := reachable(gone); len(to) > 1 {
		t.Errorf("a processor that has left can get to %v", to)
	}
}

// TestEachTriggerMatters: each trigger leads to another phase from at least one phase.
func TestEachTriggerMatters(t *testing.T) {
	for e := range numTriggers {
		changes := false
		for p := range numPhases {
			_, ok := next(p, e)
			changes = changes || ok
		}
		if !changes {
			t.Errorf("trigger %d changes no phase", e)
		}
	}
}
