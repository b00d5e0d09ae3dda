package main

import (
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"

	"stampede/evs"
	"stampede/internal/testkit/testenv"
)

// loneDaemon returns the arguments of a daemon with these settings, and the path of its socket.
func loneDaemon(t *testing.T, settings string) (args []string, socket string) {
	socket = t.TempDir() + "/socket"
	text := fmt.Sprintf("id = 1\nexpect = 1\ninsecure = true\ndetect = '60s'\n%s\n[daemon]\nsocket = '%s'\n", settings, socket)
	testenv.Must(t, os.WriteFile(socket+".toml", []byte(text), 0o600))
	return []string{"daemon", "--config", socket + ".toml"}, socket
}

func TestProcessOutsideTheDaemonsContainerIsUnknown(t *testing.T) {
	testenv.Namespace(t, "ip link set lo up")
	args, socket := loneDaemon(t, "")
	cmd := program(t, args...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWPID}
	watch(t, cmd).await(t, "msg=ready")
	h, err := evs.Dial(t.Context(), socket, evs.HandleOptions{GroupChanges: true, Name: "outside"})
	testenv.Must(t, err)
	defer h.Close()
	testenv.Must(t, h.Join(t.Context(), evs.GroupNamed("news")))
	for e, err := range h.Events(t.Context()) {
		testenv.Must(t, err)
		if e.Kind == evs.GroupChanged {
			if pid := e.GroupChange.Joined[0].PID; pid != 0 {
				t.Errorf("the program is listed as process %d", pid)
			}
			break
		}
	}
	if o := run(t, "groups", "--socket", socket); !strings.Contains(strings.Join(strings.Fields(o.stdout), " "), "news 1 - outside") {
		t.Errorf("the table has a number for the process: %s", o.stdout)
	}
}

func TestHostThatIsListedAtAnotherOfItsAddressesIsWarned(t *testing.T) {
	testenv.OnRequest(t)
	testenv.Namespace(t, "ip link set lo up", "ip link add near type veth peer name far", "ip link set near up", "ip link set far up",
		"ip address add 10.77.0.1/24 dev near", "ip address add 10.77.0.11/24 dev near")
	args, _ := loneDaemon(t, "bind = '0.0.0.0:5501'\npeers = ['10.77.0.11:5501', '10.77.0.2:5501']")
	watch(t, program(t, args...)).await(t, "level=WARN", "local=10.77.0.1:5501", "set bind to 10.77.0.11:5501")
}
