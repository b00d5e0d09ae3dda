package fuzzer

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"stampede/internal/testkit/testenv"
)

// With this bug, a member of a large cluster believes any stable position in the name of the sequencer. Only an
// accepted forgery shows it, so the search must forge that field, and the oracle must not excuse the result.
func TestPlantedBugInStabilityIsFound(t *testing.T) {
	testenv.Long(t)
	targets, err := Targets(t.Context(), "../../fuzz", "FuzzLargeCluster")
	testenv.Must(t, err)
	target := &targets[0]
	overlay := plant(t, filepath.Join(target.dir, "../order/receive.go"), "min(h.Stable, s.aru)", "h.Stable")
	f := &fuzzer{scratch: t.TempDir(), cache: t.TempDir(), hang: defaultHang}
	testenv.Must(t, f.build(t.Context(), target, overlay))

	target.dir = t.TempDir() // the finding is saved there
	log, err := f.search(t.Context(), target, budget{cpu: 5 * *cpuLimit})
	testenv.Must(t, err)
	if !strings.Contains(string(log.text), "counts as stable what it lacks itself") {
		t.Fatalf("the bug is not found:\n%s", log.text)
	}
	t.Logf("found in %.1f s of CPU time", log.cpu.Seconds())
}

// plant returns a build flag that replaces one piece of a source file.
func plant(t *testing.T, path, right, wrong string) (flag string) {
	source, err := os.ReadFile(path)
	testenv.Must(t, err)
	if n := strings.Count(string(source), right); n != 1 {
		t.Fatalf("%s has %q %d times, want once", path, right, n)
	}
	changed := filepath.Join(t.TempDir(), filepath.Base(path))
	testenv.Must(t, os.WriteFile(changed, []byte(strings.Replace(string(source), right, wrong, 1)), 0o600))
	overlay, err := json.Marshal(map[string]map[string]string{"Replace": {path: changed}})
	testenv.Must(t, err)
	testenv.Must(t, os.WriteFile(changed+".json", overlay, 0o600))
	return "-overlay=" + changed + ".json"
}
