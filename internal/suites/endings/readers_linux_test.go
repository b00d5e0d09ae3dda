package endings

import (
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"stampede/internal/testkit/rig"
	"stampede/internal/testkit/testenv"
)

// reads is the ending of a program that joins the group, and receives once a file with the name RECORD.go exists. It
// checks and records each message, pauses after it, and prints the error that ends the events.
const reads ending = "read"

// slowText is in the error of a program whose last events are lost.
const slowText = "has not read its events"

// The backlog is three times the largest ring. A reader that begins with the stop needs over two seconds for it.
func TestReadersGetAllMessagesOrAreTold(t *testing.T) {
	testenv.NotShort(t)
	for _, c := range clients {
		if c.embedded {
			continue
		}
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			p := newPair(t, c)
			for _, isFrozen := range []bool{false, true} {
				judgeReader(t, p, trial{ending: exits, size: 6000, count: 2000}, isFrozen)
			}
		})
	}
}

// judgeReader stops a daemon whose reader has yet to receive the messages of a trial. A frozen reader begins only afterwards.
func judgeReader(t *testing.T, p *pair, tr trial, isFrozen bool) {
	logged := len(p.sending.Log())
	p.startSendingDaemon(t)
	reader := p.client.startReader(t, p, tr.size)
	sender := p.client.start(t, p, tr)
	testenv.Must(t, sender.Wait(t))
	testenv.Must(t, p.sending.Daemon.Signal(syscall.SIGTERM))
	if isFrozen {
		p.sending.Daemon.Wait(t)
	}
	testenv.Must(t, os.WriteFile(reader.record+".go", nil, 0o600))
	testenv.Must(t, p.sending.Daemon.Wait(t))
	testenv.Must(t, reader.Wait(t))
	p.awaitAlone(t)

	received := reader.count(t)
	hasLost := received < tr.count
	isTold := strings.Contains(reader.Log(t), slowText)
	isLogged := strings.Contains(p.sending.Log()[logged:], "stopped before all programs had read their events")
	t.Logf("frozen: %v. The reader has %d of %d messages; told: %v, logged: %v", isFrozen, received, tr.count, isTold, isLogged)
	switch {
	case hasLost && !isLogged, hasLost && !isTold && !p.client.corosync: // libcpg must learn at once that its host has left.
		t.Error("messages are lost in silence")
	case !hasLost && (isTold || isLogged):
		t.Error("a loss is reported, but there is none")
	}
}

// startReader starts a program with the ending reads beside the sender, and waits until it has joined.
func (c client) startReader(t *testing.T, p *pair, size int) *program {
	record, args := programArguments(t, trial{ending: reads, size: size, idle: true})
	cmd := command(p, p.sending, args...)
	if c.shell {
		const pipeline = `recv=$1 group=$2; shift 2; "$recv" recv "$group" --raw | "$@"`
		checker := append(goSender("lines")(t), args...)
		env := cmd.Env
		cmd = exec.Command("sh", append([]string{"-c", pipeline, "sh", rig.Program(t), group}, checker...)...)
		cmd.Env = env
	}
	reader := &program{Process: rig.Spawn(t, cmd), record: record}
	if !c.corosync { // The sender of libcpg waits for a second member.
		_, err := p.sending.Output(rig.Program(t), "wait", group, "--timeout", "0")
		testenv.Must(t, err)
	}
	return reader
}
