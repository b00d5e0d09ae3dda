package main

import (
	"net"
	"os"
	"os/exec"
	"syscall"
	"testing"

	"stampede/internal/testkit/rig"
	"stampede/internal/testkit/testenv"
)

// The test binary plays the program if this variable is set.
const asProgram = "EXAMPLE_AS_PROGRAM"

func TestMain(m *testing.M) {
	if os.Getenv(asProgram) != "" {
		main()
		return
	}
	os.Exit(testenv.Run(m))
}

// prepare gives the test its own directory and network, and returns a function that starts a replica.
func prepare(t *testing.T) (start func(id string) *rig.Process) {
	testenv.NotShort(t)
	testenv.Namespace(t, "ip link set lo up") // The program's ports are fixed.
	self, err := os.Executable()
	testenv.Must(t, err)
	t.Setenv(asProgram, "1")
	t.Chdir(t.TempDir())
	return func(id string) *rig.Process { return rig.Spawn(t, exec.Command(self, id)) }
}

// bootstrap starts three replicas, and returns the first one when it serves clients and has written to its log.
func bootstrap(t *testing.T) *rig.Process {
	start := prepare(t)
	first := start("1")
	start("2")
	start("3")
	rig.Await(t, "the bootstrap", func() error {
		if _, err := os.Stat("counters-1/snapshot-1"); err != nil {
			return err
		}
		conn, err := net.Dial("tcp", "localhost:8001")
		if err != nil {
			return err
		}
		return conn.Close()
	})
	return first
}

func TestSIGTERMSealsTheLog(t *testing.T) {
	p := bootstrap(t)
	p.Stop(t, syscall.SIGTERM)
	testenv.Must(t, p.Wait(t))
	_, err := os.Stat("counters-1/log-2")
	testenv.Must(t, err)
}

func TestSIGTERMEndsAStartThatHangs(t *testing.T) {
	start := prepare(t)
	testenv.Must(t, os.Mkdir("counters-1", 0o700))
	awaitHang := rig.BlockWriters(t, "counters-1/lock")
	p := start("1")
	awaitHang()
	testenv.Must(t, p.Signal(syscall.SIGTERM))
	if err := p.Wait(t); p.Cmd.ProcessState.Exited() {
		t.Errorf("the program has exited with %v, want its end by the signal", err)
	}
}
