package main

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"stampede/evs/replica"
	"stampede/internal/testkit/testenv"
)

func TestRestoreGivesTheStateOfTheSnapshot(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	contents := func(m *table) string {
		meta, err := m.meta.encode()
		testenv.Must(t, err)
		text := bytes.NewBuffer(meta)
		testenv.Must(t, m.query([]byte("0"))(text))
		return text.String()
	}
	state, restored := openTable(t), openTable(t)
	restored.insert([]byte("stale"))
	var r replica.Recorder
	for i := range 500 {
		command := []string{
			"insert " + testenv.AwkwardString(random),
			fmt.Sprintf("insert-for %dns %s", int64(random.Uint64())>>random.IntN(64), testenv.AwkwardString(random)),
			fmt.Sprint("delete ", random.IntN(i+1)),
		}[random.IntN(3)]
		r.Step(state, replica.Step{Time: time.Unix(2e9, 0)}, []byte(command))
	}
	testenv.Must(t, state.Commit([]byte("checkpoint")))
	var snapshot bytes.Buffer
	testenv.Must(t, state.Snapshot(&snapshot))
	testenv.Must(t, restored.Restore(&snapshot))
	if state.meta.LastID == 0 || contents(state) != contents(restored) {
		t.Errorf("the state\n%s\nbecame\n%s", contents(state), contents(restored))
	}
}
