package replica_test

import (
	"bytes"
	"errors"
	"maps"
	"math/rand/v2"
	"testing"
)

func TestSnapshotKeepsBinaryNames(t *testing.T) {
	random := rand.NewChaCha8([32]byte{1})
	state, restored := counters{}, counters{"stale": 1}
	for i := range 100 {
		command := make([]byte, i%5)
		random.Read(command)
		state.Apply(command)
	}
	var b bytes.Buffer
	err := errors.Join(state.Snapshot(&b), restored.Restore(&b))
	if err != nil || !maps.Equal(state, restored) {
		t.Errorf("%#v became %#v: %v", state, restored, err)
	}
}

func TestSnapshotOfFileCounterKeepsEveryCount(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	var restored fileCounter
	for shift := range 64 {
		state := fileCounter{Count: random.Int64() >> shift}
		var b bytes.Buffer
		err := errors.Join(state.Snapshot(&b), restored.Restore(&b))
		if err != nil || restored.Count != state.Count {
			t.Errorf("%d became %d: %v", state.Count, restored.Count, err)
		}
	}
}
