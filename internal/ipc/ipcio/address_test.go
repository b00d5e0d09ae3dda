//go:build unix

package ipcio

import (
	"os"
	"path/filepath"
	"testing"

	"stampede/internal/testkit/testenv"
)

func TestFindDaemon(t *testing.T) {
	const system = "/the/system's"
	run := filepath.Join(t.TempDir(), "run")
	if err := os.Mkdir(run, 0o700); err != nil {
		t.Fatal(err)
	}
	t.Setenv(AddressVar, "")
	t.Setenv("XDG_RUNTIME_DIR", run)
	want := func(what, path string) {
		t.Helper()
		if got := FindDaemon(system); got != path {
			t.Errorf("%s: %s, want %s", what, got, path)
		}
	}
	want("no directory", system)
	if err := MakeUserSocketDir(); err != nil {
		t.Fatal(err)
	}
	want("no socket", system)
	own := filepath.Join(run, "stampede", "stampede.sock")
	l := testenv.ListenUnix(t, own)
	l.SetUnlinkOnClose(false)
	want("the user's daemon", own)
	t.Setenv(AddressVar, "@x")
	want("a setting", "@x")
	t.Setenv(AddressVar, "")
	os.Chmod(filepath.Dir(own), 0o777)
	want("a directory that others may write to", system)
	if err := MakeUserSocketDir(); err == nil {
		t.Error("a directory that others may write to was accepted")
	}
	os.Chmod(filepath.Dir(own), 0o700)
	l.Close()
	want("a socket that a killed daemon left", system)
}

// XDG_RUNTIME_DIR may be that of another user, for instance after su.
func TestUserSocketOutsideADirectoryOfOthers(t *testing.T) {
	shared := filepath.Join(t.TempDir(), "shared")
	if err := os.Mkdir(shared, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.Chmod(shared, 0o777); err != nil {
		t.Fatal(err)
	}
	link := filepath.Join(t.TempDir(), "link")
	if err := os.Symlink(t.TempDir(), link); err != nil {
		t.Fatal(err)
	}
	for _, dir := range []string{"", shared, link, filepath.Join(shared, "none")} {
		t.Setenv("XDG_RUNTIME_DIR", dir)
		if got := filepath.Dir(filepath.Dir(UserSocket())); got != filepath.Clean(os.TempDir()) {
			t.Errorf("%q: the socket is in %s", dir, got)
		}
	}
}

func TestDaemonSocket(t *testing.T) {
	free := filepath.Join(t.TempDir(), "a", "b", "s")
	if got := DaemonSocket(free); got != free {
		t.Error(got)
	}
	if got := DaemonSocket("/etc/passwd/s"); got != UserSocket() {
		t.Error(got)
	}
}
