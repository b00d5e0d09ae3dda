package compat

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"stampede/internal/sim"
	"stampede/internal/testkit/testenv"
)

// testSimulatorScripts parses the released scripts. It does not run them, because their course depends on the protocol's timing.
func (r *release) testSimulatorScripts(t *testing.T) {
	scripts := 0
	for _, file := range files(t, r.dir) {
		if filepath.Ext(file) != ".sim" {
			continue
		}
		scripts++
		text, err := os.ReadFile(filepath.Join(r.dir, file))
		testenv.Must(t, err)
		// Acks no longer have the field about which one script lies. The changelog says so.
		if _, err := sim.Parse(file, string(text)); err != nil && !strings.Contains(err.Error(), "no field Debts") {
			t.Error(err)
		}
	}
	if scripts == 0 {
		t.Error("the release has no scripts")
	}
}
