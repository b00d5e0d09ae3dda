//go:build unix

package keyfile

import (
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"

	"stampede/internal/protocol/seal"
	"stampede/internal/testkit/testenv"
)

func TestConcurrentCallersGetOneKeyOfTheUser(t *testing.T) {
	t.Setenv("XDG_RUNTIME_DIR", t.TempDir())
	keys := make([]seal.Key, 16)
	var callers sync.WaitGroup
	for i := range keys {
		callers.Go(func() {
			var err error
			if keys[i], err = ForUser(); err != nil {
				t.Error(err)
			}
		})
	}
	callers.Wait()
	if keys = slices.Compact(keys); len(keys) != 1 || keys[0] == (seal.Key{}) {
		t.Errorf("the callers have %d different keys, or an empty one", len(keys))
	}
	if files, _ := os.ReadDir(filepath.Dir(UserPath())); len(files) != 1 {
		t.Errorf("the directory has %v", files)
	}
}

func TestKeyOfTheUserIsRefusedIfOthersMayKnowIt(t *testing.T) {
	for name, expose := range map[string]func() error{
		"readable file":      func() error { return os.Chmod(UserPath(), 0o644) },
		"writable directory": func() error { return os.Chmod(filepath.Dir(UserPath()), 0o777) },
	} {
		t.Setenv("XDG_RUNTIME_DIR", t.TempDir())
		_, err := ForUser()
		testenv.Must(t, err)
		testenv.Must(t, expose())
		if _, err := ForUser(); err == nil {
			t.Errorf("%s: the key is accepted", name)
		}
	}
}
