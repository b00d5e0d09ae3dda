//go:build unix

package python

import (
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"stampede/evs"
	"stampede/internal/daemon"
	"stampede/internal/testkit/testenv"
)

// TestMain also is the daemon and the replicas that the tests in Python start, stop and kill.
func TestMain(m *testing.M) {
	switch last := os.Args[len(os.Args)-1]; os.Args[min(1, len(os.Args)-1)] {
	case "daemon":
		runDaemon(last)
	case "service":
		runService()
	default:
		testenv.RealPackage()
		os.Exit(testenv.Run(m))
	}
}

func check(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// runDaemon serves a socket until SIGTERM, or until the test has closed the standard input.
func runDaemon(socket string) {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	go func() {
		io.Copy(io.Discard, os.Stdin)
		stop()
	}()
	p, err := evs.New(evs.Config{ID: 1, Expect: evs.Expected{Count: 1}, FailureTimeout: time.Minute})
	check(err)
	check(p.Start(context.Background()))
	l, err := net.ListenUnix("unix", &net.UnixAddr{Name: socket, Net: "unix"})
	check(err)
	s := daemon.NewServer(p, daemon.ServerOptions{Version: "test"})
	go s.Serve(l)
	<-ctx.Done()
	s.Close()
}

// run runs a program with the package in Python's path, and fails the test unless it succeeds.
func run(t *testing.T, path string, command ...string) {
	t.Helper()
	self, err := os.Executable()
	testenv.Must(t, err)
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Minute) // for a whole file of tests
	defer cancel()
	c := exec.CommandContext(ctx, command[0], command[1:]...)
	c.Dir = "tests"
	c.Env = append(os.Environ(), "TEST_PROGRAM="+self, "PYTHONPATH="+path, "PYTHONDONTWRITEBYTECODE=1")
	testenv.Output(t, c)
}

// TestPython runs each file in the directory tests.
func TestPython(t *testing.T) {
	testenv.NotShort(t)
	testenv.NeedLinux(t)
	testenv.NeedCommand(t, "python3")
	if exec.Command("python3", "-c", "import ssl, sys; assert sys.version_info >= (3, 9)").Run() != nil {
		testenv.Skip(t, "needs Python 3.9 or later, with its module ssl")
	}
	// The cache of go test notices a change only in files that this process has opened.
	for _, pattern := range []string{"*/*.py", "../../docs/python.md", "../../internal/replication/admission/testdata/*"} {
		files, _ := filepath.Glob(pattern)
		for _, f := range files {
			_, err := os.ReadFile(f)
			testenv.Must(t, err)
		}
	}
	tests, err := filepath.Glob("tests/test_*.py")
	if len(tests) == 0 {
		t.Fatalf("there are no tests: %v", err)
	}
	for _, path := range tests {
		t.Run(filepath.Base(path), func(t *testing.T) {
			t.Parallel()
			run(t, "..", "python3", "-W", "error", "-m", "unittest", "-v", filepath.Base(path))
		})
	}
}

// pip installs the package with its types and its licence, and needs no index for that.
func TestPipInstalls(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	for _, python := range []string{"python3", "/usr/bin/python3"} {
		// Importing setuptools fails after importing pip.
		if exec.Command(python, "-c", "import setuptools, wheel, pip; assert int(setuptools.__version__.split('.')[0]) >= 61").Run() != nil {
			continue
		}
		clone, target := t.TempDir(), t.TempDir()
		source := filepath.Join(clone, "evs/python")
		testenv.Must(t, os.CopyFS(source, os.DirFS("."))) // pip writes into the source directory
		licence, err := os.ReadFile("../../LICENSE")
		testenv.Must(t, err)
		testenv.Must(t, os.WriteFile(filepath.Join(clone, "LICENSE"), licence, 0o666))
		run(t, "", python, "-m", "pip", "install", "--no-index", "--no-build-isolation", "--no-cache-dir", "--no-compile", "--target", target, source)
		run(t, target, python, "-c", "import sys, stampede.aio; assert stampede.__file__.startswith(sys.argv[1])", target)
		_, err = os.Stat(filepath.Join(target, "stampede/py.typed"))
		testenv.Must(t, err)
		run(t, target, python, "-c", `import importlib.metadata, sys
texts = [file.read_text() for file in importlib.metadata.files("stampede") if file.name == "LICENSE"]
assert texts == [sys.argv[1]], "the wheel lacks the licence"`, string(licence))
		return
	}
	testenv.Skip(t, "needs the Python modules pip, wheel and setuptools 61 or later")
}
