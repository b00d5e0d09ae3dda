package journal

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"stampede/internal/testkit/testenv"
)

// restoreTo restores a small backup.
func restoreTo(t *testing.T, path string) error {
	var backup bytes.Buffer
	testenv.Must(t, NewBackup(&backup, "kv", strings.NewReader("state"), 5, 1))
	return Restore(&backup, path, "kv", 1, 1)
}

func TestRestoreSparesADirectoryHoweverItIsSpelled(t *testing.T) {
	t.Chdir(t.TempDir())
	elsewhere := filepath.Join(t.TempDir(), "lost+found") // so that its parent counts as empty
	testenv.Must(t, os.Mkdir(elsewhere, 0o700))
	testenv.Must(t, os.Symlink(elsewhere, "link"))
	testenv.Must(t, os.WriteFile("notes.new", nil, 0o600))
	for _, path := range []string{"", ".", "missing/..", "link/.."} {
		if restoreTo(t, path) == nil {
			t.Errorf("%q is accepted", path)
		}
		if names, _ := filepath.Glob("*"); !slices.Equal(names, []string{"link", "notes.new"}) {
			t.Fatalf("after a restore to %q, the working directory has %q", path, names)
		}
	}
	if _, _, err := Open(t.Context(), "", "kv#1"); err == nil {
		t.Error("Open accepts an empty path")
	}
}

func TestFailedRestoreKeepsASymbolicLink(t *testing.T) {
	t.Chdir(t.TempDir())
	testenv.Must(t, os.Symlink("disk", "link"))
	for path, want := range map[string]string{"link": "link to disk", "link/": "link to disk", "link/kv": "no such file"} {
		if err := restoreTo(t, path); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: %v, want %q", path, err, want)
		}
	}
	testenv.Must(t, os.Mkdir("disk", 0o700))
	if Restore(strings.NewReader("damaged"), "link", "kv", 1, 1) == nil {
		t.Fatal("a damaged backup is restored")
	}
	testenv.Must(t, restoreTo(t, "link"))
	if _, _, err := Read("disk"); err != nil {
		t.Errorf("the retry has not followed the link: %v", err)
	}
}
