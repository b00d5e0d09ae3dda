package main

import (
	"bytes"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"stampede/evs/replica"
	"stampede/internal/testkit/testenv"
)

// A script passes an unset variable, while its working directory is that of a replica.
func TestEmptyPathChangesNothing(t *testing.T) {
	var b bytes.Buffer
	testenv.Must(t, replica.NewBackup(&b, "kv", strings.NewReader("1"), 1))
	backup := filepath.Join(t.TempDir(), "backup")
	testenv.Must(t, os.WriteFile(backup, b.Bytes(), 0o600))
	dir := t.TempDir()
	testenv.Must(t, replica.RestoreBackup(&b, dir, "kv", 1))
	contents := func() map[string]string {
		entries, err := os.ReadDir(dir)
		testenv.Must(t, err)
		files := map[string]string{}
		for _, e := range entries {
			data, err := os.ReadFile(filepath.Join(dir, e.Name()))
			testenv.Must(t, err)
			files[e.Name()] = string(data)
		}
		return files
	}
	before := contents()
	for _, arg := range [][]string{
		{"replica", "restore", backup, "", "--id", "1", "--yes"},
		{"replica", "override", "", "--yes"},
		{"replica", "backup", dir, ""},
		{"keygen", ""},
	} {
		cmd := program(t, arg...)
		cmd.Dir = dir
		if out, err := cmd.CombinedOutput(); err == nil || !bytes.Contains(out, []byte("is empty: name a")) {
			t.Errorf("%q: %v: %s", arg, err, out)
		}
		if !maps.Equal(contents(), before) {
			t.Fatalf("%q has changed the working directory", arg)
		}
	}
}
