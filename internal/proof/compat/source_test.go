package compat

import (
	"bytes"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"stampede/internal/proof/testenv"
)

// testAPI finds what a program can no longer use or has to write differently, in all packages that it can import.
func (r *release) testAPI(t *testing.T) {
	path, old := strings.TrimPrefix(module(t, r.dir), "module "), filepath.Join(t.TempDir(), "api")
	apidiff := r.once("apidiff", func(to string) {
		output(t, r.root, "go", "build", "-ldflags=-s", "-o", to, "golang.org/x/exp/cmd/apidiff")
	})
	now := r.once("api", func(to string) { output(t, r.root, apidiff, "-m", "-w", to, path) })
	output(t, r.dir, apidiff, "-m", "-w", old, path)
	var changes []string
	for line := range strings.Lines(output(t, r.root, apidiff, "-m", "-incompatible", old, now)) {
		// NumKinds sizes arrays that are indexed by Kind, so released programs stay right only if it grows with a new kind.
		if !onlyMoved(line) && line != "- ./wire.NumKinds: value changed from 16 to 17\n" {
			changes = append(changes, line)
		}
	}
	released := reachableMembers(t, r.dir)
	if r.next != nil { // where two releases differ, the later one holds
		later := reachableMembers(t, r.next.dir)
		maps.DeleteFunc(released, func(entry string, _ bool) bool { return !later[entry] })
	}
	changes = append(changes, lostMembers(released, reachableMembers(t, r.root))...)
	if changes != nil {
		t.Errorf("programs that use the released API may not compile any more:\n%s", strings.Join(changes, ""))
	}
}

// folders are those of an internal package in a path. No program can name them.
var folders = regexp.MustCompile(`/internal/(\w+/)*`)

// onlyMoved reports whether a line of apidiff tells only that an internal package has moved.
func onlyMoved(line string) bool {
	_, types, _ := strings.Cut(folders.ReplaceAllString(strings.TrimSpace(line), "/internal/"), ": changed from ")
	before, after, changed := strings.Cut(types, " to ")
	return changed && before == after
}

func TestOnlyMoved(t *testing.T) {
	for line, want := range map[string]bool{
		"- ./p.F: changed from func(*m/internal/a.T) error to func(*m/internal/b/a.T) error\n": true,
		"- ./p.F: changed from func(*m/internal/a.T) error to func(*m/internal/b/a.U) error\n": false,
		"- ./p.F: changed from func(int) to func(int64)\n":                                     false,
		"- ./p.F: removed\n": false,
	} {
		if onlyMoved(line) != want {
			t.Errorf("%q: %v", line, !want)
		}
	}
}

// tested are the packages with tests that use exported names only. Not every release has all of them.
var tested = []string{"./batch", "./evs", "./evs/engine", "./evs/evstest", "./evs/replica", "./examples/counter", "./examples/lock", "./fuzz",
	"./order", "./perf", "./sock", "./wire"}

// corrected are released tests that demand what was wrong or never promised, with the reason.
var corrected = map[string]string{
	"ExampleBend": "fuzz.Datagram also makes Hellos, so a seed gives other datagrams",
}

// testTests runs released tests, and builds the released examples. A test that the next release has unchanged runs only there.
func (r *release) testTests(t *testing.T) {
	old := r.overlay(t, func(path string) bool {
		return strings.HasSuffix(path, "_test.go") || strings.HasPrefix(path, "examples/") || strings.HasPrefix(path, "internal/testenv/")
	})
	output(t, r.root, "go", "build", old, "./examples/...")
	skip := slices.Sorted(maps.Keys(corrected))
	own, packages := r.tests(t)
	if r.next != nil {
		later, _ := r.next.tests(t)
		for name, text := range own {
			if later[name] == text {
				skip = append(skip, name)
			}
		}
	}
	t.Log(output(t, r.root, append([]string{"go", "test", "-short", "-vet=off", "-tags=exported", "-skip", "^(" + strings.Join(skip, "|") + ")$", old}, packages...)...))
}

var testFunction = regexp.MustCompile(`(?ms)^func (Test\w+)\(t \*testing\.T\) \{\n.*?^}`)

// tests returns the source of the release's tests by name, and the packages that have tests. The sources of tests with
// the same name are joined. That of an example's test includes the version, because each release has its own examples.
func (r *release) tests(t *testing.T) (source map[string]string, packages []string) {
	source = map[string]string{}
	for _, p := range tested {
		paths, err := filepath.Glob(filepath.Join(r.dir, p, "*_test.go"))
		testenv.Must(t, err)
		for _, path := range paths {
			text, err := os.ReadFile(path)
			testenv.Must(t, err)
			if !outside.Match(text) || bytes.HasPrefix(text, []byte("//go:build !exported")) {
				continue
			}
			packages = append(packages, p)
			for _, m := range testFunction.FindAllSubmatch(text, -1) {
				if source[string(m[1])] += string(m[0]); strings.HasPrefix(p, "./examples/") {
					source[string(m[1])] += r.version
				}
			}
		}
	}
	return source, slices.Compact(packages)
}
