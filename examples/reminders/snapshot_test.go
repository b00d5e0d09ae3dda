package main

import (
	"bytes"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"stampede/evs/replica"
	"stampede/internal/testkit/testenv"
)

func TestRestoreGivesTheStateOfTheSnapshot(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	state, restored := &reminders{byTopic: map[uint64]reminder{}}, &reminders{}
	var r replica.Recorder
	for i := range int64(100) {
		now := time.Unix(2e9+i, 0).UTC()
		r.Step(state, replica.Step{Time: now}, fmt.Appendf(nil, "%dns %s", random.Int64()>>random.IntN(64), testenv.AwkwardString(random)))
		r.Step(state, replica.Step{Cause: replica.Alarm, Time: now}, nil)
		var snapshot bytes.Buffer
		testenv.Must(t, state.Snapshot(&snapshot))
		testenv.Must(t, restored.Restore(&snapshot))
		if !maps.Equal(state.byTopic, restored.byTopic) {
			t.Fatalf("%v became %v", state.byTopic, restored.byTopic)
		}
	}
	end := &replica.Step{Time: time.Unix(1e11, 0)}
	want := slices.Collect(state.timers.Due(end))
	if got := slices.Collect(restored.timers.Due(end)); len(want) == 0 || !slices.Equal(got, want) {
		t.Errorf("the timers %v became %v", want, got)
	}
}
