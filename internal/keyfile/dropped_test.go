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
	d := Drops{Path: testenv.TempFile(t, "key", Format(old, next)), Cluster: "a"}
	testenv.Must(t, d.Mark(old.ID()))
	testenv.Must(t, d.Mark(old.ID()))
	keys, dropped, err := d.Read()
	if err != nil || !slices.Equal(keys, []seal.Key{next}) || !slices.Equal(dropped, []seal.ID{old.ID()}) {
		t.Errorf("keys %v, dropped %v, error %v", keys, dropped, err)
	}
	for _, other := range []Drops{{d.Path, "b"}, {testenv.TempFile(t, "key", Format(old, next)), "a"}} {
		if keys, _, err := other.Read(); err != nil || len(keys) != 2 {
			t.Errorf("%v: keys %v, error %v", other, keys, err)
		}
	}

	testenv.Must(t, os.WriteFile(d.Path, Format(old), 0o600))
	mark, _ := d.markOf(old.ID())
	if _, _, err := d.Read(); err == nil || !strings.Contains(err.Error(), mark) {
		t.Errorf("a file with only a dropped key gives %v", err)
	}
	testenv.Must(t, os.Remove(mark))
	if keys, _, err := d.Read(); err != nil || len(keys) != 1 {
		t.Errorf("after the removal of the mark: keys %v, error %v", keys, err)
	}
}

func TestMarksAreFoundWithoutTheirKeys(t *testing.T) {
	state := t.TempDir()
	t.Setenv("XDG_STATE_HOME", state)
	d := Drops{Path: "key", Cluster: "a"}
	if ids := d.Marked(); ids != nil {
		t.Errorf("without a directory, the marked keys are %v", ids)
	}
	want := []seal.ID{0x0000000b, 0xfd1e77c3}
	for _, id := range want {
		testenv.Must(t, d.Mark(id))
	}
	testenv.Must(t, Drops{Path: "key", Cluster: "b"}.Mark(7))
	for _, name := range []string{"other", "dropped-key-", "dropped-key-0000000b"} {
		testenv.Must(t, os.WriteFile(filepath.Join(state, "stampede", name), nil, 0o600))
	}
	if ids := d.Marked(); !slices.Equal(ids, want) {
		t.Errorf("the marked keys are %v, want %v", ids, want)
	}
}

// Later releases must find the marks of this one.
func TestNameOfAMark(t *testing.T) {
	if !filepath.IsAbs("/") {
		t.Skip("the paths are those of Unix")
	}
	t.Setenv("HOME", "/someone")
	for state, want := range map[string]string{"": "/someone/.local/state", "relative": "/someone/.local/state", "/var/lib": "/var/lib"} {
		t.Setenv("XDG_STATE_HOME", state)
		want += "/stampede/dropped-key-0d1e77c3-8e275adf51223969"
		if mark, err := (Drops{"/etc/stampede/key", "shop"}).markOf(0x0d1e77c3); mark != want || err != nil {
			t.Errorf("the mark is %s, error %v; want %s", mark, err, want)
		}
	}
}
