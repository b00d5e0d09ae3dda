package main

import (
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

func TestSIGTERMSealsTheLog(t *testing.T) {
	testenv.NotShort(t)
	testenv.Namespace(t, "ip link set lo up") // The program's ports are fixed.
	self, err := os.Executable()
	testenv.Must(t, err)
	t.Setenv(asProgram, "1")
	t.Chdir(t.TempDir())
	exists := func(name string) error {
		_, err := os.Stat("reminders-1/" + name)
		return err
	}
	first := rig.Spawn(t, exec.Command(self, "1"))
	rig.Spawn(t, exec.Command(self, "2"))
	rig.Spawn(t, exec.Command(self, "3"))
	rig.Await(t, "the bootstrap", func() error { return exists("snapshot-1") })
	first.Stop(t, syscall.SIGTERM)
	testenv.Must(t, first.Wait(t))
	testenv.Must(t, exists("log-2"))
}
