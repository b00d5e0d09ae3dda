//go:build cgo

package sqlite

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"testing"

	"stampede/internal/testkit/testenv"
)

func TestRestoreGivesTheStateOfTheSnapshot(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	openNotes := func() *keeper {
		k := &keeper{
			path:       t.TempDir() + "/notes.db",
			schema:     "CREATE TABLE notes(text)",
			statements: map[string]string{"add": "INSERT INTO notes VALUES(?)", "remove": "DELETE FROM notes WHERE rowid = ?"},
		}
		_, err := k.Recover()
		testenv.Must(t, err)
		t.Cleanup(func() { k.close() })
		return k
	}
	contents := func(k *keeper) string {
		rows, err := k.query("SELECT group_concat(rowid || typeof(text) || hex(text)) FROM notes")
		testenv.Must(t, err)
		return rows
	}
	state, restored := openNotes(), openNotes()
	restored.Apply([]byte(`["add", "stale"]`))
	for i := range 300 {
		state.Apply(fmt.Appendf(nil, `["add", "%s\u%04x"]`, testenv.AwkwardString(random), i%32))
		state.Apply(fmt.Appendf(nil, `["remove", "%d"]`, random.IntN(i+1)))
	}
	testenv.Must(t, state.Commit([]byte("checkpoint")))
	var snapshot bytes.Buffer
	testenv.Must(t, state.Snapshot(&snapshot))
	testenv.Must(t, restored.Restore(&snapshot))
	if contents(state) == "" || contents(state) != contents(restored) {
		t.Errorf("%s became %s", contents(state), contents(restored))
	}
}
