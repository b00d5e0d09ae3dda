package compat

import (
	"path/filepath"
	"testing"

	"stampede/internal/proof/testenv"
)

// testPython runs the Python package's tests of groups with the released daemon.
func (r *release) testPython(t *testing.T) {
	testenv.NeedCommand(t, "python3")
	output(t, filepath.Join(r.root, "evs/python/tests"), "env", "TEST_PROGRAM="+r.older, "PYTHONPATH=..",
		"python3", "-B", "-m", "unittest", "test_groups.Blocking")
}
