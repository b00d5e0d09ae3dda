package testenv

import (
	"crypto/rand"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
)

// A processor without a key creates one in $XDG_RUNTIME_DIR, and clients look for a daemon there. So each test binary
// points that variable to a directory of its own, which exists while real tests run.

// parentsRuntimeDir names the environment variable that tells a child process the directory of its parent.
const parentsRuntimeDir = "TEST_PARENTS_RUNTIME_DIR"

var runtimeDir struct {
	path string // "" if the process keeps the directory that it was given

	mu    sync.Mutex
	users int
}

func init() {
	if keepsRuntimeDir(os.Getenv(parentsRuntimeDir), os.Getenv("XDG_RUNTIME_DIR")) {
		return
	}
	runtimeDir.path = filepath.Join(os.TempDir(), "run-"+rand.Text()[:10])
	os.Setenv("XDG_RUNTIME_DIR", runtimeDir.path)
	os.Setenv("XDG_STATE_HOME", runtimeDir.path) // A processor looks for the marks of dropped keys there.
	os.Setenv(parentsRuntimeDir, runtimeDir.path)
}

// keepsRuntimeDir reports whether this is a child process that shares the directory of its parent, or was given another one
// on purpose. The parent's does not exist if the parent runs no real test, and a key would then be left in the temporary directory.
func keepsRuntimeDir(parents, given string) bool {
	if parents == "" {
		return false
	}
	_, err := os.Stat(parents)
	return given != parents || !errors.Is(err, fs.ErrNotExist)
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
