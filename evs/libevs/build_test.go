package libevs

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"stampede/internal/testkit/rig"
	"stampede/internal/testkit/testenv"
)

// build is one way to compile the library and the test programs.
type build struct {
	cc, cxx  string
	sanitize string // for -fsanitize
	static   bool   // the programs are linked with the libevs.a of plain
}

var (
	plain  = &build{cc: "gcc", cxx: "g++"}
	static = &build{cc: "gcc", cxx: "g++", static: true}
	clang  = &build{cc: "clang", cxx: "clang++"}
	asan   = &build{cc: "gcc", cxx: "g++", sanitize: "address,undefined"}
	tsan   = &build{cc: "gcc", cxx: "g++", sanitize: "thread"}
)

// long reports whether the tests that take long are to run.
var long = os.Getenv(testenv.LongTests) == "1"

// each runs a test with these builds, or with all if there are none. Unless long tests are
// to run, it uses gcc alone.
func each(t *testing.T, test func(t *testing.T, b *build), builds ...*build) {
	if len(builds) == 0 {
		builds = []*build{plain, static, clang, asan, tsan}
	}
	if !long {
		builds = []*build{plain}
	}
	for _, b := range builds {
		t.Run(b.String(), func(t *testing.T) { test(t, b) })
	}
}

func (b *build) String() string {
	switch {
	case b.static:
		return "static"
	case b.sanitize != "":
		return strings.ReplaceAll(b.sanitize, ",", "+")
	}
	return b.cc
}

// need builds the library, and skips the test if there is no compiler.
func (b *build) need(t testing.TB) {
	t.Helper()
	testenv.NeedLinux(t)
	testenv.NeedCommand(t, "make", b.cc)
	if b.static {
		plain.need(t)
		testenv.Must(t, os.MkdirAll(b.dir(), 0o700))
		return
	}
	arg := []string{"-s", "-j2", "B=" + b.dir(), "CC=" + b.cc}
	if b.sanitize != "" { // the Makefile's CFLAGS would take three times as long
		arg = append(arg, "SANITIZE="+b.sanitize, "CFLAGS=-O1 -g1")
	}
	rig.Build(t, "make", arg...)
}

func (b *build) dir() string { return rig.Scratch(b.String()) }

// flags returns the compiler's flags for a program. Unlike the library, it gets little optimization and debugging
// information, because compiling takes longer than running.
func (b *build) flags(options ...string) []string {
	f := append([]string{"-g1", "-Og", "-Wall", "-Wextra", "-Werror", "-pthread", "-Iinclude"}, options...)
	if b.sanitize != "" {
		f = append(f, "-fsanitize="+b.sanitize, "-fno-omit-frame-pointer")
	}
	return f
}

func (b *build) libs() []string {
	if b.static {
		return []string{filepath.Join(plain.dir(), "libevs.a"), filepath.Join(plain.dir(), "libcoroipcc.a")}
	}
	// Programs for Corosync 1.x are linked with both.
	return []string{"-L" + b.dir(), "-Wl,-rpath," + b.dir(), "-levs", "-lcoroipcc"}
}

// program compiles a source file and returns the path of the program.
func (b *build) program(t testing.TB, source string, options ...string) string {
	t.Helper()
	b.need(t)
	compiler := b.cc
	if strings.HasSuffix(source, ".cc") {
		testenv.NeedCommand(t, b.cxx)
		compiler = b.cxx
	}
	name := strings.TrimSuffix(filepath.Base(source), filepath.Ext(source))
	path := filepath.Join(b.dir(), name+strings.ReplaceAll(strings.Join(options, ""), "/", "_"))
	rig.Build(t, compiler, append(append(b.flags(options...), "-o", path, source), b.libs()...)...)
	return path
}

// command returns a command for a program that finds its daemon at socket, and the buffer with its output.
func command(t testing.TB, socket, path string, arg ...string) (*exec.Cmd, *bytes.Buffer) {
	out := new(bytes.Buffer)
	c := exec.CommandContext(t.Context(), path, arg...)
	c.Env = append(os.Environ(), "STAMPEDE_SOCKET="+socket,
		"ASAN_OPTIONS=detect_leaks=1:abort_on_error=0:exitcode=66",
		"UBSAN_OPTIONS=halt_on_error=1:print_stacktrace=1:exitcode=66", "TSAN_OPTIONS=halt_on_error=1:second_deadlock_stack=1")
	c.Stdout, c.Stderr = out, out
	return c, out
}

// commandOn is command for a program that runs on a host, with the host's daemon.
func commandOn(t testing.TB, h *rig.Host, path string, arg ...string) (*exec.Cmd, *bytes.Buffer) {
	c, out := command(t, h.Socket, path, arg...)
	on := h.Command(c.Args...)
	on.Env, on.Stdout, on.Stderr = c.Env, out, out
	return on, out
}

// run runs a program and returns what it printed. It fails the test if the program fails.
func run(t testing.TB, socket, path string, arg ...string) string {
	t.Helper()
	c, out := command(t, socket, path, arg...)
	if err := c.Run(); err != nil {
		t.Fatalf("%s %s: %v\n%s", filepath.Base(path), strings.Join(arg, " "), err, out)
	}
	return out.String()
}

func must(t testing.TB, name string, arg ...string) {
	t.Helper()
	testenv.Output(t, exec.Command(name, arg...))
}
