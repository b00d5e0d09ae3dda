package main

import (
	"bytes"
	"errors"
	"maps"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"unicode/utf8"

	"stampede/evs"
	"stampede/evs/evstest"
	"stampede/evs/replica"
	"stampede/internal/testkit/testenv"
)

func TestRestoreGivesTheStateOfTheSnapshot(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		state := counters{}
		r, err := replica.Open(t.Context(), c.Handle(1), state, replica.Options{Name: "counters", InMemory: true, Voters: []evs.ProcessorID{1}})
		testenv.Must(t, err)
		for range 300 {
			name := testenv.AwkwardString(random)
			request := httptest.NewRequest("POST", "/", nil)
			request.SetPathValue("name", name)
			answer := httptest.NewRecorder()
			increment(r)(answer, request)
			want := http.StatusOK
			if !utf8.ValidString(name) {
				want = http.StatusBadRequest
			}
			if answer.Code != want {
				t.Errorf("%q has status %d, want %d", name, answer.Code, want)
			}
		}
		testenv.Must(t, r.Close())
		restored := counters{"stale": 1}
		var snapshot bytes.Buffer
		testenv.Must(t, state.Snapshot(&snapshot))
		testenv.Must(t, restored.Restore(&snapshot))
		if !maps.Equal(state, restored) {
			t.Errorf("%#v became %#v", state, restored)
		}
	})
}

// Replicas of earlier releases exchange snapshots with this one, and apply the same log.
func TestSnapshotsAndCommandsStayCompatible(t *testing.T) {
	const released = `{"apples":2}` + "\n"
	state := counters{}
	var written strings.Builder
	testenv.Must(t, state.Restore(strings.NewReader(released)))
	testenv.Must(t, state.Snapshot(&written))
	if written.String() != released {
		t.Errorf("the snapshot is %q, want %q", &written, released)
	}
	if count := state.Apply([]byte("caf\xe9")); string(count) != "1" {
		t.Errorf("a binary name in the log has the result %q", count)
	}
}

// docs/services.md shows this test.
func TestSnapshotKeepsEveryName(t *testing.T) {
	random := rand.NewChaCha8([32]byte{1})
	state, restored := counters{}, counters{"stale": 1}
	for i := range 100 {
		command := make([]byte, i%5)
		random.Read(command)
		if utf8.Valid(command) { // Apply all that your service accepts: without such a check, any bytes.
			state.Apply(command)
		}
	}
	var b bytes.Buffer
	err := errors.Join(state.Snapshot(&b), restored.Restore(&b))
	if err != nil || !maps.Equal(state, restored) {
		t.Errorf("%#v became %#v: %v", state, restored, err)
	}
}
