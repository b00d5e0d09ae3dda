package contract

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"stampede/internal/testkit/rig"
	"stampede/internal/testkit/testenv"
)

// A probe is a program that obeys lines on its standard input, and answers each with "= ok", perhaps with a message, or
// with "= error" and a reason. Its messages are SAFE, and have the labels 1, 2, 3 and so on. It knows these lines:
//
//	join, leave
//	send COUNT SIZE       refills one buffer for each message, and spoils it afterwards; begins all sends before it waits, if it can
//	wrong                 tries data of each wrong type and size, and answers with an error if a call accepts it
//	cancel SIZE MICROS    sends one message, and cancels that after so many microseconds
//	receive               answers with the next message: its text without the final blanks, and its length
//	poll MICROS           is receive with a time limit
//	close, close-replica
//	drop, keep            forgets the object without closing it, or does nothing
//	exit                  ends the program without closing
//
// A probe of a service gets the address as its last argument.
type probe struct {
	*rig.Process
	input    io.WriteCloser
	answered int
}

var (
	answerLine  = regexp.MustCompile(`(?m)^= (.*)\n`)
	appliedLine = regexp.MustCompile(`(?m)^applied (.*)\n`)
)

func startProbe(t *testing.T, command []string, socket string, args ...string) *probe {
	cmd := exec.Command(command[0], slices.Concat(command[1:], args)...)
	cmd.Env = append(os.Environ(), "STAMPEDE_SOCKET="+socket)
	input, err := cmd.StdinPipe()
	testenv.Must(t, err)
	return &probe{Process: rig.Spawn(t, cmd), input: input}
}

// lines returns what follows the prefix in each line that matches.
func (p *probe) lines(t *testing.T, pattern *regexp.Regexp) (list []string) {
	for _, match := range pattern.FindAllStringSubmatch(p.Log(t), -1) {
		list = append(list, match[1])
	}
	return list
}

// tell writes lines at once, so that no time passes between them.
func (p *probe) tell(t *testing.T, lines ...string) {
	_, err := io.WriteString(p.input, strings.Join(lines, "\n")+"\n")
	testenv.Must(t, err)
}

func (p *probe) awaitAnswers(t *testing.T, count int) []string {
	t.Helper()
	var all []string
	rig.Until(t, "the probe answers", func() bool {
		hasEnded := p.HasEnded()
		all = p.lines(t, answerLine)
		if hasEnded && len(all) < p.answered+count {
			t.Fatal("the probe has ended")
		}
		return len(all) >= p.answered+count
	})
	p.answered += count
	return all[p.answered-count : p.answered]
}

func (p *probe) ask(t *testing.T, line string) string {
	t.Helper()
	p.tell(t, line)
	return p.awaitAnswers(t, 1)[0]
}

// must has the probe obey lines that must succeed, and returns the messages in the answers.
func (p *probe) must(t *testing.T, lines ...string) (messages []string) {
	t.Helper()
	p.tell(t, lines...)
	for i, answer := range p.awaitAnswers(t, len(lines)) {
		if message, ok := strings.CutPrefix(answer, "ok "); ok {
			messages = append(messages, message)
		} else if answer != "ok" {
			t.Fatalf("%s: %s", lines[i], answer)
		}
	}
	return messages
}

func (p *probe) receive(t *testing.T, count int) []string {
	t.Helper()
	return p.must(t, slices.Repeat([]string{"receive"}, count)...)
}

// A scene is a probe and its witness.
type scene struct {
	probe, witness *probe
	server         *rig.Process // the daemon or service that the probe talks to; nil if that is in the probe
	isService      bool
	seen           int // number of applied commands that next has returned
}

func newScene(t *testing.T, c client) *scene {
	s := &scene{isService: c.service}
	switch {
	case c.service && c.embedded:
		s.probe = startProbe(t, c.probe(t), "")
		s.witness = s.probe
	case c.service:
		s.witness = startProbe(t, goProbe("service")(t), "")
		s.server = s.witness.Process
		s.probe = startProbe(t, c.probe(t), "", s.witness.Await(t, `listens at (\S+)\n`))
	case c.embedded:
		p := newPair(t, c)
		s.witness = startProbe(t, goClient.probe(t), p.receiving.Socket)
		s.probe = startProbe(t, c.probe(t), "", p.cluster, p.addresses[0].String(), p.addresses[1].String())
	default:
		p := newPair(t, c)
		s.server = p.receiving.Daemon
		s.witness = startProbe(t, c.probe(t), p.receiving.Socket)
		s.probe = startProbe(t, c.probe(t), p.receiving.Socket)
	}
	if !c.service {
		s.witness.must(t, "join")
		s.probe.must(t, "join")
	}
	return s
}

// next waits for further messages or commands at the witness.
func (s *scene) next(t *testing.T, count int) []string {
	t.Helper()
	if !s.isService {
		return s.witness.receive(t, count)
	}
	rig.Until(t, "the commands are applied", func() bool { return len(s.witness.lines(t, appliedLine)) >= s.seen+count })
	s.seen += count
	return s.witness.lines(t, appliedLine)[s.seen-count : s.seen]
}

// freeze stops a process. The signal alone is not enough, because its threads run on until one of them has got it.
func freeze(t *testing.T, p *rig.Process) {
	testenv.Must(t, p.Signal(syscall.SIGSTOP))
	rig.Until(t, "all threads have stopped", func() bool {
		threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/status", p.Pid))
		return !slices.ContainsFunc(threads, func(path string) bool {
			status, err := os.ReadFile(path)
			return err == nil && !strings.Contains(string(status), "(stopped)")
		})
	})
}

// labels returns how a witness shows the messages with a range of numbers.
func labels(first, last, size int) (list []string) {
	for n := first; n <= last; n++ {
		list = append(list, fmt.Sprint(n, " ", size))
	}
	return list
}

func want(t *testing.T, got, wanted []string) {
	t.Helper()
	if !slices.Equal(got, wanted) {
		t.Errorf("%d messages have come: %.400s, want %d: %.400s", len(got), fmt.Sprintf("%q", got), len(wanted), fmt.Sprintf("%q", wanted))
	}
}
