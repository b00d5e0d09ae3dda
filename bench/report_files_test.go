package bench

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"stampede/internal/testkit/testenv"
)

// No file of an earlier bench can be taken for a result, and none is destroyed.
func TestOldResultsAreRetired(t *testing.T) {
	t.Chdir(t.TempDir())
	o := Outputs{JSON: "a.json", Report: "a.html", CSV: "a.csv", Benchstat: "a.txt", Hdr: "."}
	old := []string{o.JSON, o.Report, o.CSV, o.Benchstat, "007_flood.hgrm"}
	for _, path := range append(old, "mine.hgrm") {
		testenv.Must(t, os.WriteFile(path, nil, 0o666))
	}
	testenv.Must(t, o.retire())
	stale, _ := filepath.Glob("*.stale")
	all, _ := filepath.Glob("*")
	if len(stale) != len(old) || len(all) != len(old)+1 || !slices.Contains(all, "mine.hgrm") {
		t.Error(all)
	}
}

// TestResultsIntoPipe: results can go into a pipe of the shell: --json >(jq .).
func TestResultsIntoPipe(t *testing.T) {
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	var o Outputs
	if err := o.add("json", fmt.Sprintf("/dev/fd/%d", w.Fd()), writeJSON); err != nil {
		t.Fatal(err)
	}
	w.Close()
	if err := o.commit(nil, true); err != nil {
		t.Error(err)
	}
	if text, err := io.ReadAll(r); string(text) != "[]\n" || err != nil {
		t.Errorf("%q, %v", text, err)
	}
}

func TestEachRecordHasItsOwnDirectory(t *testing.T) {
	dir := t.TempDir()
	for range 3 {
		o := Outputs{Record: dir}
		testenv.Must(t, o.open(t.Context(), &Options{Plan: &Plan{}, Table: io.Discard}, &site{}))
		testenv.Must(t, o.commit(nil, true))
	}
	if all, err := os.ReadDir(dir); len(all) != 3 {
		t.Error(all, err)
	}
}
