package node

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"stampede/internal/testkit/rig"
	"stampede/internal/testkit/testenv"
)

func TestMain(m *testing.M) {
	testenv.RealPackage()
	os.Exit(rig.Run(m))
}

// TestNode runs each file in the directory tests.
func TestNode(t *testing.T) {
	testenv.NotShort(t)
	testenv.NeedCommand(t, "node", "npm", "ps")
	// The cache of go test notices a change only in files that this process has opened.
	for _, pattern := range []string{"*.js*", "*.ts", "tests/*", "LICENSE", "../../LICENSE", "../../docs/node.md", "../../examples/node/*"} {
		files, _ := filepath.Glob(pattern)
		for _, f := range files {
			_, err := os.ReadFile(f)
			testenv.Must(t, err)
		}
	}
	tests, err := filepath.Glob("tests/*.test.js")
	if len(tests) == 0 {
		t.Fatalf("there are no tests: %v", err)
	}
	for _, path := range tests {
		t.Run(filepath.Base(path), func(t *testing.T) {
			t.Parallel()
			c := exec.CommandContext(t.Context(), "node", "--test", "--test-timeout=300000", path)
			c.Env = append(os.Environ(), "TEST_STAMPEDE="+rig.Program(t))
			testenv.Output(t, c)
		})
	}
}
