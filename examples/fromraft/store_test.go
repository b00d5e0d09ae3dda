package fromraft

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"testing"
	"unicode/utf8"

	"stampede/evs/evstest"
	"stampede/internal/testkit/testenv"
)

func TestRestoreGivesTheStateOfTheSnapshot(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	state := store{}
	for range 1000 {
		state.Apply(fmt.Appendf(nil, `{"Key":"%s","Value":"%s"}`, testenv.AwkwardString(random), testenv.AwkwardString(random)))
	}
	restored := store{"stale": ""}
	var snapshot bytes.Buffer
	testenv.Must(t, state.Snapshot(&snapshot))
	testenv.Must(t, restored.Restore(&snapshot))
	if len(state) == 0 || !maps.Equal(state, restored) {
		t.Errorf("%q became %q", state, restored)
	}
}

func TestConfirmedValueIsReadUnchanged(t *testing.T) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		random := rand.New(rand.NewPCG(1, 2))
		one := startEmpty(t, c, 1, onlyFirst)
		for i := range 50 {
			key := fmt.Sprint(i, "/", testenv.AwkwardString(random))
			value := testenv.AwkwardString(random)
			err := one.create(t.Context(), key, value)
			if utf8.ValidString(key) && utf8.ValidString(value) {
				testenv.Must(t, err)
				wantValue(t, one, key, value)
			} else if !errors.Is(err, errNotText) {
				t.Errorf("%q = %q: %v, want %v", key, value, err, errNotText)
			}
		}
	})
}
