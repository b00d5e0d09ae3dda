package compat

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"stampede/internal/testkit/testenv"
)

// testC compares the library for C with the released one, compiles released programs with the present headers, and runs
// them with both libraries and both daemons.
func (r *release) testC(t *testing.T) {
	testenv.NeedCommand(t, "abidiff", "make", "cc")
	dir := t.TempDir()
	older := filepath.Join(dir, "older")
	sources := filepath.Join(r.dir, "evs/libevs")
	output(t, sources, "make", "-s", "B="+older)
	newer := r.once("libevs", func(to string) { output(t, filepath.Join(r.root, "evs/libevs"), "make", "-s", "B="+to) })
	output(t, dir, "abidiff", "--no-added-syms", "--suppressions", filepath.Join(r.root, "internal/suites/compat/testdata/libevs.abignore"),
		"--headers-dir1", filepath.Join(sources, "include"),
		"--headers-dir2", filepath.Join(r.root, "evs/libevs/include"), "older/libevs.so", filepath.Join(newer, "libevs.so"))

	for _, programs := range []string{"examples/*.c", "test/*.c"} {
		list, err := filepath.Glob(filepath.Join(sources, programs))
		testenv.Must(t, err)
		output(t, dir, append([]string{"cc", "-D_GNU_SOURCE", "-fsyntax-only", "-I" + filepath.Join(r.root, "evs/libevs/include")}, list...)...)
	}

	output(t, dir, "cc", "-I"+filepath.Join(sources, "include"), filepath.Join(sources, "examples/hello.c"), "-Lolder", "-levs", "-o", "hello")
	for _, program := range []string{r.older, r.newer} {
		d := r.daemon(t, program)
		for _, c := range []struct{ library, ring string }{{older, "0"}, {newer, "0"}, {newer, ""}, {newer, "1"}} {
			cmd := exec.CommandContext(testenv.Context(t), filepath.Join(dir, "hello"))
			cmd.Env = append(os.Environ(), "LD_LIBRARY_PATH="+c.library, "LIBEVS_RING="+c.ring, "STAMPEDE_SOCKET="+d.socket)
			if out, err := cmd.CombinedOutput(); err != nil || string(out) != "processor 1 says: hello, world\n" {
				t.Errorf("hello with %s, LIBEVS_RING=%s and the daemon %s: %q, %v", filepath.Base(c.library), c.ring, program, out, err)
			}
		}
	}

	output(t, dir, "cc", "-O2", "-I"+filepath.Join(sources, "include"), filepath.Join(sources, "examples/witness.c"), "older/libevs.a", "-pthread", "-o", "witness")
	// The rate suits a busy machine.
	r.lab(t, "--faults", "kill", "--daemon", "--rate", "50", "--client", filepath.Join(dir, "witness"))
}
