package corosync

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"stampede/internal/testkit/rig"
	"stampede/internal/testkit/testenv"
)

func TestMain(m *testing.M) { os.Exit(rig.Run(m)) }

// Values of the Makefile's SANITIZE.
const (
	plain = ""
	asan  = "address,undefined"
	tsan  = "thread"
)

func directory(sanitize string) string {
	return rig.Scratch("build" + strings.ReplaceAll(sanitize, ",", "+"))
}

// makeTarget runs make. Without optimization it takes a third of the time.
func makeTarget(t *testing.T, sanitize string, arg ...string) {
	t.Helper()
	testenv.NeedCommand(t, "gcc")
	rig.Build(t, "make", append([]string{"-s", "CC=gcc", "CFLAGS=-g1", "B=" + directory(sanitize), "SANITIZE=" + sanitize}, arg...)...)
}

// libraries builds the libraries, and returns their directory.
func libraries(t *testing.T, sanitize string) string {
	t.Helper()
	makeTarget(t, sanitize)
	return filepath.Join(directory(sanitize), "lib")
}

var (
	cFlags     = []string{"-std=gnu11", "-D_GNU_SOURCE", "-Wall", "-Wextra", "-Werror", "-pthread"}
	ownHeaders = []string{"-Iinclude", "-I../libevs/include"}
)

// conform builds the conformance test with this project's headers, and returns its path.
func conform(t *testing.T, sanitize string) string {
	t.Helper()
	path := filepath.Join(directory(sanitize), "conform")
	arg, _ := filepath.Glob("test/*.c")
	arg = append(append(append(arg, cFlags...), ownHeaders...), "-g1", "-o", path, "-L"+libraries(t, sanitize))
	for _, l := range interfaces {
		arg = append(arg, "-l"+l.name)
	}
	if sanitize != plain {
		arg = append(arg, "-fsanitize="+sanitize)
	}
	rig.Build(t, "gcc", arg...)
	return path
}

func stampede(t *testing.T, sanitize string) rig.Layer {
	t.Helper()
	return rig.AsCorosync(rig.Program(t), libraries(t, sanitize))
}

func original(t *testing.T) rig.Layer { return rig.Corosync(t) }
