package keyfile

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"stampede/internal/protocol/seal"
	"stampede/internal/testkit/testenv"
)

func TestMarkedKeysAreLeftOut(t *testing.T) {
	t.Setenv("XDG_STATE_HOME", t.TempDir())
	old, next := seal.Key{1}, seal.Key{2}
	path := testenv.TempFile(t, "key", Format(old, next))
	mark := Drops{Path: path, Cluster: "a"}.markOf(old.ID())
	testenv.Must(t, os.MkdirAll(filepath.Dir(mark), 0o700))
	testenv.Must(t, os.WriteFile(mark, nil, 0o600))
	for cluster, want := range map[string][]seal.Key{"a": {next}, "b": {old, next}} {
		keys, ignored, err := Drops{Path: path, Cluster: cluster}.Read(path)
		if err != nil || !slices.Equal(keys, want) || (ignored != nil) != (len(want) == 1) {
			t.Errorf("cluster %s: keys %v, ignored %v, error %v", cluster, keys, ignored, err)
		}
	}
	testenv.Must(t, os.WriteFile(path, Format(old), 0o600))
	if _, _, err := (Drops{Path: path, Cluster: "a"}).Read(path); err == nil || !strings.Contains(err.Error(), mark) {
		t.Errorf("a file with only a dropped key gives %v", err)
	}
}

// The marks of release 0.19.0 must be found.
func TestNameOfAMark(t *testing.T) {
	if !filepath.IsAbs("/") {
		t.Skip("the paths are those of Unix")
	}
	t.Setenv("HOME", "/someone")
	for state, want := range map[string]string{"": "/someone/.local/state", "relative": "/someone/.local/state", "/var/lib": "/var/lib"} {
		t.Setenv("XDG_STATE_HOME", state)
		want += "/stampede/dropped-key-0d1e77c3-8e275adf51223969"
		if mark := (Drops{Path: "/etc/stampede/key", Cluster: "shop"}).markOf(0x0d1e77c3); mark != want {
			t.Errorf("the mark is %s, want %s", mark, want)
		}
	}
}
