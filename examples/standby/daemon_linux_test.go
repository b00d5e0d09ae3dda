package main

import (
	"errors"
	"fmt"
	"io"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"stampede/internal/testkit/rig"
	"stampede/internal/testkit/testenv"
)

// A host runs the service with a single copy, and a gateway. Both start before their daemon.
type host struct {
	t                     *testing.T
	daemon, copy, gateway *rig.Process
	orders                io.Writer
}

func startHost(t *testing.T) *host {
	testenv.Real(t)
	testenv.NotShort(t)
	gateway := exec.Command(buildGateway(t))
	h := &host{t: t}
	t.Setenv("XDG_RUNTIME_DIR", t.TempDir())
	t.Setenv("STAMPEDE_SOCKET", filepath.Join(t.TempDir(), "s"))
	var err error
	h.orders, err = gateway.StdinPipe()
	testenv.Must(t, err)
	h.gateway = rig.Spawn(t, gateway)
	h.gateway.Await(t, "waiting for the daemon")
	h.startCopy()
	h.copy.Await(t, "no daemon listens")
	h.startDaemon()
	return h
}

func (h *host) startCopy() { h.copy = rig.Spawn(h.t, exec.Command(buildCopy(h.t), "-copies", "1")) }

// startDaemon returns when the copy has connected.
func (h *host) startDaemon() {
	logged := len(h.copy.Log(h.t))
	port := testenv.FreePorts(h.t, "127.0.0.1", 1)[0]
	h.daemon = rig.Spawn(h.t, exec.Command("sh", "-c", `exec "$0" daemon --config= --id 1 --expect 1 --detect 1m --bind $1 --peers $1 --daemon-socket "$STAMPEDE_SOCKET"`,
		rig.Program(h.t), port.String()))
	awaitReady(h.t, h.copy, logged)
}

func (h *host) order() {
	_, err := fmt.Fprintln(h.orders, "buy")
	testenv.Must(h.t, err)
}

func (h *host) wantEnd(p *rig.Process, status int, text string) {
	h.t.Helper()
	err := p.Wait(h.t)
	if exit, ok := errors.AsType[*exec.ExitError](err); !ok || exit.ExitCode() != status || !strings.Contains(p.Log(h.t), text) {
		h.t.Errorf("a program ends with %v, want status %d and the words %q", err, status, text)
	}
}

func TestProgramsOutliveTheirDaemonButObeyAnOperator(t *testing.T) {
	h := startHost(t)
	for _, signal := range []syscall.Signal{syscall.SIGTERM, syscall.SIGKILL} {
		h.daemon.Stop(t, signal)
		h.startDaemon()
	}
	h.order()
	h.gateway.Await(t, "(?m)^1 1$")
	clients := testenv.Output(t, exec.Command(rig.Program(t), "clients"))
	for _, client := range regexp.MustCompile(`(?m)^ *(\d+) .*(?:standby|gateway)`).FindAllStringSubmatch(clients, -1) {
		testenv.Output(t, exec.Command(rig.Program(t), "disconnect", client[1]))
	}
	h.wantEnd(h.copy, disconnected, "disconnected by an operator")
	h.wantEnd(h.gateway, 1, "CS_ERR_SECURITY")
}

func TestGatewayTellsThatAllCopiesHaveRestarted(t *testing.T) {
	h := startHost(t)
	h.order()
	h.gateway.Await(t, "(?m)^1 1$")
	h.copy.Stop(t, syscall.SIGKILL)
	h.order()
	h.gateway.Await(t, "order 2 gets no answer")
	h.startCopy()
	h.wantEnd(h.gateway, 1, "has lost its book")
}
