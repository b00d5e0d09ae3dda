package corosync

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"stampede/internal/proof/testenv"
)

var scratch string // a directory for what the tests build

func TestMain(m *testing.M) {
	var err error
	if scratch, err = os.MkdirTemp("", "libcpg"); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	status := testenv.Run(m)
	os.RemoveAll(scratch)
	os.Exit(status)
}

var builds sync.Map // of func() error, by command

// once runs a command unless a test has done so, and fails the test if the command has failed.
func once(t *testing.T, name string, arg ...string) {
	t.Helper()
	testenv.NeedCommand(t, name)
	line := name + " " + strings.Join(arg, " ")
	result, _ := builds.LoadOrStore(line, sync.OnceValue(func() error {
		if out, err := exec.Command(name, arg...).CombinedOutput(); err != nil {
			return fmt.Errorf("%s: %w\n%s", line, err, out)
		}
		return nil
	}))
	testenv.Must(t, result.(func() error)())
}

// Values of the Makefile's SANITIZE.
const (
	plain = ""
	asan  = "address,undefined"
	tsan  = "thread"
)

func directory(sanitize string) string {
	return filepath.Join(scratch, "build"+strings.ReplaceAll(sanitize, ",", "+"))
}

// makeTarget runs make. Without optimization it takes a third of the time.
func makeTarget(t *testing.T, sanitize string, arg ...string) {
	t.Helper()
	testenv.NeedCommand(t, "gcc")
	once(t, "make", append([]string{"-s", "CC=gcc", "CFLAGS=-g1", "B=" + directory(sanitize), "SANITIZE=" + sanitize}, arg...)...)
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
	once(t, "gcc", arg...)
	return path
}

func stampede(t *testing.T, sanitize string) layer {
	t.Helper()
	path := filepath.Join(scratch, "stampede")
	once(t, "go", "build", "-ldflags=-s", "-o", path, "stampede/cmd/stampede")
	return layer{[]string{path, "daemon", "--corosync-conf"}, libraries(t, sanitize)}
}

func original(t *testing.T) layer {
	t.Helper()
	const path = "/usr/sbin/corosync"
	testenv.NeedCommand(t, path)
	return layer{daemon: []string{path, "-f", "-c"}}
}
