package main

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"
	"time"

	"stampede/evs/replica"
	"stampede/internal/testkit/testenv"
)

// The results and events show that the priority of orders and their timers survive, too.
func TestRestoreGivesTheStateOfTheSnapshot(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	state, restored := &exchange{newBook()}, &exchange{}
	var want, got replica.Recorder
	number := func() int { return 1 + random.IntN(maxNumber)>>random.IntN(32) }
	for i := range 500 {
		var snapshot bytes.Buffer
		testenv.Must(t, state.Snapshot(&snapshot))
		testenv.Must(t, restored.Restore(&snapshot))
		command := []string{
			fmt.Sprintln("buy 1", number(), 1+random.IntN(5), number()),
			fmt.Sprintln("sell", number(), number(), number(), number()),
			fmt.Sprintln("reduce 1", i-random.IntN(5), number()),
			testenv.AwkwardString(random),
		}[random.IntN(4)]
		s := replica.Step{Time: time.Unix(2e9+int64(i), 0), Version: newestVersion}
		sameResult := bytes.Equal(want.Step(state, s, []byte(command)), got.Step(restored, s, []byte(command)))
		if !sameResult || !slices.Equal(values(state), values(restored)) || !want.Alarm.Equal(got.Alarm) {
			t.Fatalf("command %d, %q, has another effect after a restore", i, command)
		}
	}
	if len(want.Events) == 0 || !reflect.DeepEqual(want.Events, got.Events) {
		t.Errorf("the events are %v, want %v", got.Events, want.Events)
	}
}
