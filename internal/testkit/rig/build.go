package rig

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"stampede/internal/testkit/testenv"
)

// ProgramVariable names the environment variable with the absolute path of a stampede that is built already.
const ProgramVariable = "TEST_STAMPEDE"

var (
	scratch string   // the directory for what the tests of this process build
	builds  sync.Map // of func() error, by command
)

// Run is testenv.Run for a package whose tests build something. It removes that afterwards.
func Run(m *testing.M) (status int) {
	var err error
	if scratch, err = os.MkdirTemp("", "rig"); err != nil {
		panic(err)
	}
	defer os.RemoveAll(scratch)
	return testenv.Run(m)
}

// Scratch returns the path for a file or directory that all tests of the package share.
func Scratch(name string) string {
	if scratch == "" {
		panic("rig: TestMain must call rig.Run")
	}
	return filepath.Join(scratch, name)
}

// Build runs a command unless another test has done so, and ends the test if the command has failed.
func Build(t testing.TB, name string, arg ...string) {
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

// Program returns the path of the program stampede. It is built as go test builds, so that it only needs linking.
// CI gives one that needs no C library, as in the packages.
func Program(t testing.TB) string {
	t.Helper()
	testenv.Real(t)
	if given := os.Getenv(ProgramVariable); given != "" {
		return given
	}
	path := Scratch("stampede")
	Build(t, "go", "build", "-C", source(t, "cmd/stampede"), "-ldflags=-s", "-o", path)
	return path
}

// Libraries returns the directory of Stampede's libraries for the programs of Corosync.
func Libraries(t testing.TB) string {
	t.Helper()
	testenv.NeedCommand(t, "gcc")
	Build(t, "make", "-s", "-C", source(t, "evs/corosync"), "B="+Scratch("corosync"))
	return Scratch("corosync/lib")
}

// source returns the absolute path of a directory of the repository in which the test runs.
func source(t testing.TB, name string) string {
	dir, err := os.Getwd()
	testenv.Must(t, err)
	for ; dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if _, err := os.Stat(filepath.Join(dir, name)); err == nil {
			return filepath.Join(dir, name)
		}
	}
	t.Fatalf("%s is not found: run the test in the directory of its package", name)
	return ""
}
