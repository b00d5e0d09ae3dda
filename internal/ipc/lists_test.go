package ipc

import (
	"slices"
	"testing"

	"stampede/wire"
)

func TestEqualGroupsSeesEachByteAndTheLength(t *testing.T) {
	for _, n := range []int{0, 1, 2, 10, 100} {
		a := make([]wire.Group, n)
		b := slices.Clone(a)
		if !EqualGroups(a, b) || EqualGroups(a, nil) != (n == 0) || EqualGroups(a, append(b[:n:n], wire.Group{})) {
			t.Errorf("lists of %d groups are compared wrongly", n)
		}
		for i := range n * wire.GroupBytes {
			changed := &b[i/wire.GroupBytes][i%wire.GroupBytes]
			*changed = 1
			if EqualGroups(a, b) {
				t.Fatalf("lists of %d groups are equal, although they differ in byte %d", n, i)
			}
			*changed = 0
		}
	}
}
