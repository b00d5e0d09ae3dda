package contract

import (
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"stampede/internal/testkit/rig"
	"stampede/internal/testkit/testenv"
)

// reads is the ending of a program that joins the group, and receives once a file with the name RECORD.go exists. It
// checks and records each message, pauses after it, and prints the error that ends the events.
const reads ending = "read"

// slowText is in the error of a program whose last events are lost.
const slowText = "has not read its events"

// The backlog is three times the largest ring. A reader that begins with the stop needs over two seconds for it.
func readerGetsAllOrIsTold(t *testing.T, c client) {
	p := newPair(t, c)
	for _, isFrozen := range []bool{false, true} {
		judgeReader(t, p, isFrozen)
	}
}

// The dispatch of libcpg has one error for every end, so the program must always assume a loss. On a busy machine, even a
// steady reader can need more than the five seconds that it gets, or stand still for one.
func steadyReaderOfLibcpgGetsAll(t *testing.T, c client) {
	p := newPair(t, c)
	judgeReader(t, p, true)
	for range 3 {
		if hasLost, stopTime := judgeReader(t, p, false); !hasLost || stopTime >= 5*time.Second {
			return
		}
	}
	t.Error("the daemon has not waited for a steady reader")
}

// judgeReader stops a daemon whose reader has yet to receive the messages of a trial. A frozen reader begins only afterwards.
func judgeReader(t *testing.T, p *pair, isFrozen bool) (hasLost bool, stopTime time.Duration) {
	tr := trial{ending: exits, size: 6000, count: 2000}
	logged := len(p.sending.Log())
	p.startSendingDaemon(t)
	reader := p.client.startReader(t, p, tr.size)
	sender := p.client.start(t, p, tr)
	testenv.Must(t, sender.Wait(t))
	began := time.Now()
	testenv.Must(t, p.sending.Daemon.Signal(syscall.SIGTERM))
	if isFrozen {
		p.sending.Daemon.Wait(t)
	}
	testenv.Must(t, os.WriteFile(reader.record+".go", nil, 0o600))
	testenv.Must(t, p.sending.Daemon.Wait(t))
	stopTime = time.Since(began)
	testenv.Must(t, reader.Wait(t))
	p.awaitAlone(t)

	received := reader.count(t)
	hasLost = received < tr.count
	isTold := strings.Contains(reader.Log(t), slowText)
	if p.client.corosync {
		isTold = hasLost && strings.Contains(reader.Log(t), "error 2\n") // CS_ERR_LIBRARY
	}
	isLogged := strings.Contains(p.sending.Log()[logged:], "stopped before all programs had read their events")
	t.Logf("frozen: %v. The reader has %d of %d messages; told: %v, logged: %v", isFrozen, received, tr.count, isTold, isLogged)
	switch {
	case hasLost && !(isTold && isLogged):
		t.Error("messages are lost in silence")
	case !hasLost && (isTold || isLogged):
		t.Error("a loss is reported, but there is none")
	}
	return hasLost, stopTime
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
