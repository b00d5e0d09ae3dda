//go:build unix

package keyfile

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"stampede/internal/protocol/seal"
	"stampede/internal/testkit/testenv"
)

func TestBadFile(t *testing.T) {
	dir := t.TempDir()
	file := func(name string, mode os.FileMode) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, Format(seal.Key{1}), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := os.Chmod(path, mode); err != nil {
			t.Fatal(err)
		}
		return path
	}
	pipe := filepath.Join(dir, "pipe")
	if err := syscall.Mkfifo(pipe, 0o600); err != nil {
		t.Fatal(err)
	}
	for path, want := range map[string]string{
		dir:                         "it is a directory",
		filepath.Join(dir, "none"):  "there is no such file",
		pipe:                        "not a regular file",
		file("others", 0o604):       "others can use it (mode 0604)",
		file("group writes", 0o620): "others can use it (mode 0620)",
		file("fine", 0o400):         "",
		file("also fine", 0o600):    "",
	} {
		_, err := Read(path)
		if want == "" && err != nil || want != "" && (err == nil || !strings.Contains(err.Error(), want) || strings.Count(err.Error(), path) != 1) {
			t.Errorf("%s: %v, want %q", path, err, want)
		}
	}
}

// Root may own the file. So may this user, but no other. Root may check the file of another user,
// but not use it.
func TestOwner(t *testing.T) {
	testenv.NeedRoot(t) // to give files away
	path := filepath.Join(t.TempDir(), "key")
	if _, err := Create(path); err != nil {
		t.Fatal(err)
	}
	for _, x := range []struct {
		uid, gid int
		mode     os.FileMode
		want     string
	}{
		{0, 0, 0o440, ""}, {0, 0, 0o444, "others can use it"}, {0, 0, 0o460, "others can use it"},
		{0, 4711, 0o440, "others can use it"}, {4711, 0, 0o440, "others can use it"},
		{4711, 4711, 0o400, "run it as user 4711, or change the owner with chown 0"}, {4711, 4711, 0o440, "others can use it"},
	} {
		if err := os.Chown(path, x.uid, x.gid); err != nil {
			t.Fatal(err)
		}
		if err := os.Chmod(path, x.mode); err != nil {
			t.Fatal(err)
		}
		if _, err := Read(path); (err == nil) != (x.want == "") || err != nil && !strings.Contains(err.Error(), x.want) {
			t.Errorf("%+v: %v", x, err)
		}
		ofGroup := x.uid == 0 && x.mode == 0o440 // whoever is in the group can use it
		if err := (Drops{Path: path}).Check(); (err == nil) != (x.want == "" || strings.HasPrefix(x.want, "run it as") || ofGroup) {
			t.Errorf("%+v: Check returns %v", x, err)
		}
	}
}

// Kubernetes mounts a Secret as a file of root that the group of the pod may read.
func TestGroupOfPod(t *testing.T) {
	testenv.NeedRoot(t) // to change groups
	path := filepath.Join(t.TempDir(), "key")
	if _, err := Create(path); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(os.Chown(path, 0, 4711), os.Chmod(path, 0o440)); err != nil {
		t.Fatal(err)
	}
	before, err := os.Getgroups()
	if err != nil {
		t.Fatal(err)
	}
	defer syscall.Setgroups(before)
	for groups, want := range map[int]bool{4711: true, 4712: false} {
		if err := syscall.Setgroups([]int{groups}); err != nil {
			t.Fatal(err)
		}
		if _, err := read(path, 4711); (err == nil) != want {
			t.Errorf("with the group %d: %v", groups, err)
		}
	}
}
