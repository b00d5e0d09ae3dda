package testenv

import (
	"crypto/rand"
	"os"
	"path/filepath"
	"sync"
)

// A processor without a key creates one in $XDG_RUNTIME_DIR, and clients look for a daemon there. So each test binary
// points that variable to a directory of its own, which exists while real tests run.

// hasRuntimeDir names the environment variable that tells a child process to keep the directory that it was given.
const hasRuntimeDir = "TEST_HAS_RUNTIME_DIR"

var runtimeDir struct {
	path string // "" in a child process

	mu    sync.Mutex
	users int
}

func init() {
	if os.Getenv(hasRuntimeDir) != "" {
		return
	}
	runtimeDir.path = filepath.Join(os.TempDir(), "run-"+rand.Text()[:10])
	os.Setenv("XDG_RUNTIME_DIR", runtimeDir.path)
	os.Setenv("XDG_STATE_HOME", runtimeDir.path) // A processor stores dropped keys there.
	os.Setenv(hasRuntimeDir, "1")
}

// useRuntimeDir makes sure that the directory exists until release is called.
func useRuntimeDir() (release func()) {
	d := &runtimeDir
	if d.path == "" {
		return func() {}
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if err := os.MkdirAll(d.path, 0o700); err != nil {
		panic(err)
	}
	d.users++
	return func() {
		d.mu.Lock()
		defer d.mu.Unlock()
		d.users--
		if d.users == 0 {
			os.RemoveAll(d.path)
		}
	}
}
