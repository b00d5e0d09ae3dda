package compat

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"stampede/internal/testkit/testenv"
)

// testKeys changes the key of a cluster with daemons of both versions, by commands at each of them in turn.
func (r *release) testKeys(t *testing.T) {
	dir, peers := t.TempDir(), testenv.FreePorts(t, "127.0.0.1", 2)
	keyID := regexp.MustCompile(`\b[0-9a-f]{8}\b`)
	newKey := func(name string) (id string) { return keyID.FindString(output(t, dir, r.older, "keygen", name)) }
	socket := func(i int) string { return filepath.Join(dir, fmt.Sprint("socket", i)) }
	keyFile := filepath.Join(dir, "key")
	inUse := newKey("key")

	programs := []string{r.older, r.newer}
	for i, program := range programs {
		start(t, program, "daemon", "--cluster", dir, "--id", fmt.Sprint(i+1), "--bind", peers[i].String(), "--peers", peers[1-i].String(),
			"--key", keyFile, "--expect", "2", "--detect", "30s", "--daemon-socket", socket(i))
	}
	ask := func(i int, args ...string) string {
		t.Helper()
		return output(t, dir, slices.Concat([]string{programs[i]}, args, []string{"--timeout", "3m", "--socket", socket(i)})...)
	}
	for i := range programs {
		ask(i, "wait", "--members", "2")
	}
	for commander := range programs {
		next := newKey("next")
		// Both keys stay in the file until the switch, so only the command can cause it.
		output(t, dir, "sh", "-c", "umask 077 && cat key next >both && mv both key")
		for i := range programs {
			ask(i, "keys", "add")
		}
		ask(commander, "keys", "use", next)
		testenv.Must(t, os.Rename(filepath.Join(dir, "next"), keyFile))
		ask(commander, "keys", "drop", inUse)
		for i := range programs {
			if list := ask(i, "keys", "list"); strings.Contains(list, inUse) || strings.Count(list, next) != len(programs) {
				t.Fatalf("after a change from %s to %s at daemon %d, daemon %d lists:\n%s", inUse, next, commander+1, i+1, list)
			}
		}
		inUse = next
	}
}
