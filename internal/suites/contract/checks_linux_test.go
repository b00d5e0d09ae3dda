package contract

import (
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"

	"stampede/internal/testkit/testenv"
)

// This file has the checks that use probes.

// commandsOutlast checks that an ending delivers the commands that were just accepted.
func commandsOutlast(ending string) check {
	const count, size = 2000, 3500 // more than sockets hold, and less than makes a sender wait
	return func(t *testing.T, c client) {
		s := newScene(t, c)
		s.probe.must(t, fmt.Sprint("send ", count, " ", size), ending, "exit")
		testenv.Must(t, s.probe.Wait(t))
		want(t, s.witness.lines(t, appliedLine), labels(1, count, size))
	}
}

func exitWithoutAServiceReports(t *testing.T, c client) {
	s := newScene(t, c)
	s.probe.must(t, "send 1 16")
	testenv.Must(t, s.server.Signal(syscall.SIGKILL))
	s.server.Wait(t)
	s.probe.must(t, "send 1 16", "exit")
	s.probe.Await(t, "commands are unanswered")
}

// The stop waits for another program's message, which a frozen host cannot confirm.
func closeInALongStopReportsNoLoss(t *testing.T, c client) {
	p := newPair(t, c)
	p.startSendingDaemon(t)
	settled, other := startProbe(t, c.probe(t), p.sending.Socket), startProbe(t, goClient.probe(t), p.sending.Socket)
	settled.must(t, "join", "send 1 16", "receive")
	other.must(t, "leave") // It has connected.
	freeze(t, p.receiving.Daemon)
	other.must(t, "send 1 16")
	testenv.Must(t, p.sending.Daemon.Signal(syscall.SIGTERM))
	p.sending.Daemon.Await(t, "the stop is waiting")
	settled.must(t, "close")
	if answer := other.ask(t, "close"); !strings.Contains(answer, "may be lost") {
		t.Errorf("the program whose message is not confirmed is told %q", answer)
	}
}

func wrongInputIsRefused(t *testing.T, c client) {
	s := newScene(t, c)
	s.probe.must(t, "wrong", "send 1 16")
	want(t, s.next(t, 1), labels(1, 1, 16))
}

func bufferCanBeRefilled(t *testing.T, c client) {
	s := newScene(t, c)
	for i, size := range []int{16, 4000} {
		s.probe.must(t, fmt.Sprint("send 3 ", size))
		want(t, slices.Sorted(slices.Values(s.next(t, 3))), labels(3*i+1, 3*i+3, size))
	}
}

// The messages are longer than a ring or a socket. So a frozen server leaves the last ones half written.
func cancelledSendIsWholeOrAbsent(t *testing.T, c client) {
	const size = 900_000
	s := newScene(t, c)
	limits := []int{0, 30, 300, 3000, 20_000, 20_000}
	attempted := labels(1, len(limits), size)
	var succeeded []string
	for i, micros := range limits {
		if micros == 20_000 && s.server != nil {
			freeze(t, s.server)
		}
		if s.probe.ask(t, fmt.Sprint("cancel ", size, " ", micros)) == "ok" {
			succeeded = append(succeeded, attempted[i])
		}
	}
	if s.server != nil {
		testenv.Must(t, s.server.Signal(syscall.SIGCONT))
	}
	s.probe.must(t, "send 1 16")
	last := labels(len(limits)+1, len(limits)+1, 16)[0]
	var arrived []string
	for m := s.next(t, 1)[0]; m != last; m = s.next(t, 1)[0] {
		if !slices.Contains(attempted, m) || slices.Contains(arrived, m) {
			t.Fatalf("%q has come after %q", m, arrived)
		}
		arrived = append(arrived, m)
	}
	want(t, slices.DeleteFunc(arrived, func(m string) bool { return !slices.Contains(succeeded, m) }), succeeded)
}

// The time limits are so short that many end while a message arrives.
func cancelledReceiveLosesNothing(t *testing.T, c client) {
	const count, size = 8, 300_000
	s := newScene(t, c)
	if answer := s.probe.ask(t, "poll 1000"); !strings.HasPrefix(answer, "error") {
		t.Fatalf("before the first message: %s", answer)
	}
	var polls []string
	for micros := range 100 {
		polls = append(polls, fmt.Sprint("poll ", 10*micros))
	}
	s.witness.tell(t, fmt.Sprint("send ", count, " ", size))
	s.probe.tell(t, polls...)
	var got []string
	for _, answer := range s.probe.awaitAnswers(t, len(polls)) {
		if message, ok := strings.CutPrefix(answer, "ok "); ok {
			got = append(got, message)
		}
	}
	s.witness.tell(t, "send 1 16") // If a message is lost, this one comes in its place.
	if len(got) < count {
		got = append(got, s.probe.receive(t, count-len(got))...)
	}
	want(t, got[:count], labels(1, count, size))
}

func killedDaemonIsNoOrderlyStop(t *testing.T, c client) {
	s := newScene(t, c)
	testenv.Must(t, s.server.Signal(syscall.SIGKILL))
	if answer := s.probe.ask(t, "receive"); !strings.Contains(answer, "without notice") && !strings.Contains(answer, "is lost") {
		t.Errorf("the reader is told %q", answer)
	}
}

// The probe leaves in the middle of what has arrived together. The second time, most messages are still in the daemon.
func rejoinBringsNothingStale(t *testing.T, c client) {
	s := newScene(t, c)
	sent := 0
	send := func(count, size int) {
		s.witness.must(t, fmt.Sprint("send ", count, " ", size))
		s.witness.receive(t, count)
		sent += count
	}
	for _, size := range []int{16, 300_000} {
		send(20, size)
		want(t, s.probe.receive(t, 1), labels(sent-19, sent-19, size))
		s.probe.must(t, "leave")
		send(1, size)
		s.probe.must(t, "join")
		send(2, size)
		want(t, s.probe.receive(t, 2), labels(sent-1, sent, size))
	}
}
