package contract

import (
	"encoding/json"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"

	"stampede/internal/testkit/rig"
	"stampede/internal/testkit/testenv"
)

// startVerb runs a verb at a host. A line of the shell runs it as "$@".
func startVerb(t *testing.T, h *rig.Host, line string, args ...string) *probe {
	return startProbe(t, []string{"sh", "-c", line, "sh", rig.Program(t)}, h.Socket, args...)
}

func runVerb(t *testing.T, h *rig.Host, args ...string) {
	t.Helper()
	_, err := h.Output(append([]string{rig.Program(t)}, args...)...)
	testenv.Must(t, err)
}

func wantFailure(t *testing.T, p *probe, text string) {
	t.Helper()
	if err := p.Wait(t); err == nil || !strings.Contains(p.Log(t), text) {
		t.Errorf("the verb has ended with %v, and must fail with %q", err, text)
	}
}

func fullDiskFails(args ...string) check {
	return func(t *testing.T, c client) {
		h := newPair(t, c).receiving
		verb := startVerb(t, h, `exec "$@" >/dev/full`, args...)
		rig.Until(t, "the verb ends", func() bool {
			runVerb(t, h, "send", "--group", group, "something to print")
			return verb.HasEnded()
		})
		wantFailure(t, verb, "no space left")
	}
}

func signalLeavesWholeMessages(t *testing.T, c client) {
	judge(t, newPair(t, c), trial{ending: terminated, size: 900_000, count: 2})
}

func recvShowsAGap(t *testing.T, c client) {
	p := newPair(t, c)
	output := testenv.TempFile(t, "output", "")
	recv := startVerb(t, p.receiving, `exec "$@" >`+output, "recv", "--json", "--count", "3", group)
	runVerb(t, p.receiving, "wait", group, "--timeout", "0")
	runVerb(t, p.receiving, "send", "--wait", "--group", group, "before")
	p.startSendingDaemon(t)
	runVerb(t, p.sending, "send", "--wait", "--group", group, "first")
	runVerb(t, p.sending, "send", "--wait", "--group", group, "second")
	testenv.Must(t, recv.Wait(t))

	text, err := os.ReadFile(output)
	testenv.Must(t, err)
	var got []string
	for line := range strings.Lines(string(text)) {
		var m struct {
			Text string
			Gap  []int
		}
		testenv.Must(t, json.Unmarshal([]byte(line), &m))
		got = append(got, fmt.Sprint(m.Text, m.Gap))
	}
	if !slices.Equal(got, []string{"before[]", "first[1]", "second[]"}) || strings.Count(recv.Log(t), "is missing") != 1 {
		t.Errorf("recv has printed %q", got)
	}
}

// The input of both chats stays open, so more lines may follow.
func chatFailsWithUnsentLines(t *testing.T, c client) {
	h := newPair(t, c).receiving
	signalled := startVerb(t, h, `exec "$@"`, "chat", group)
	signalled.Await(t, "members")
	testenv.Must(t, signalled.Signal(syscall.SIGTERM))
	wantFailure(t, signalled, "interrupted")

	piped := startVerb(t, h, `{ "$@"; echo "status $?" >&2; } | true`, "chat", group)
	rig.Until(t, "the chat notices that its reader has gone", func() bool {
		io.WriteString(piped.input, "a line\n") // This fails once the chat has ended.
		return piped.HasEnded()
	})
	piped.Await(t, `(?s)may be unsent.*status 1\n`)
}

func chatRefusesALongLine(t *testing.T, c client) {
	verb := startVerb(t, newPair(t, c).receiving, `head -c 100000 /dev/zero | "$@"`, "chat", group)
	wantFailure(t, verb, "a line has more than")
}
