package member

import "testing"

// TestFirstKeepsTheID: of two processors with one id and without a configuration, the one that was
// started later waits.
func TestFirstKeepsTheID(t *testing.T) {
	for incarnation, waits := range map[uint64]bool{4: true, 6: false} {
		o := newProcessor().ownID // its incarnation is 5
		o.duplicate = duplicate{incarnation: incarnation, address: there, since: 1, heard: 1}
		if o.mustWait() != waits {
			t.Errorf("the other one has incarnation %d: waits: %v", incarnation, !waits)
		}
	}
}
