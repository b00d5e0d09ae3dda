package main

import (
	"os/exec"
	"testing"

	"stampede/internal/testkit/container"
	"stampede/internal/testkit/testenv"
)

// machine is a container with this host's programs, in which the test binary acts as the program.
type machine struct {
	*container.Machine
	given string // this directory is /mnt there
}

// boot starts a machine, which ends with the test.
func boot(t *testing.T) *machine {
	t.Helper()
	testenv.NeedCommand(t, "setpriv")
	testenv.NeedCommand(t, "useradd")
	given := t.TempDir()
	return &machine{container.Boot(t.Context(), t, "/", given)[0], given}
}

// command returns a command that runs a shell script in the machine, as root.
func (m *machine) command(script string) *exec.Cmd {
	cmd := m.Command(script)
	cmd.Env = append(cmd.Env, asProgram+"=1")
	return cmd
}

// run runs a shell script in the machine.
func (m *machine) run(t *testing.T, script string) outcome {
	t.Helper()
	return runWith(t, m.command(script))
}

// does returns the output of a script that must succeed.
func (m *machine) does(t *testing.T, script string) string {
	t.Helper()
	o := m.run(t, script)
	if o.status != 0 {
		t.Fatalf("%s: %+v\n%s", script, o, m.Journal())
	}
	return o.stdout
}
