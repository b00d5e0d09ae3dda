package libevs

import (
	"bytes"
	"fmt"
	"io"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"stampede/evs"
	"stampede/internal/daemon"
	"stampede/internal/testkit/testenv"
	"stampede/internal/verify/trace"
)

// talk is a process of examples/talk.c, which uses only Corosync's interface and prints the
// configurations.
type talk struct {
	t     *testing.T
	cmd   *exec.Cmd
	stdin io.WriteCloser
	out   *bytes.Buffer
}

// listen starts a talk process at the first host.
func (s *site) listen(b *build) *talk {
	s.t.Helper()
	c, out := commandOn(s.t, s.Hosts[0], b.installed(s.t, "examples/talk.c"), "talk")
	return startTalk(s.t, c, out)
}

func startTalk(t *testing.T, c *exec.Cmd, out *bytes.Buffer) *talk {
	stdin, err := c.StdinPipe()
	testenv.Must(t, err)
	testenv.Must(t, c.Start())
	return &talk{t, c, stdin, out}
}

// end closes its input, so that it ends.
func (k *talk) end() {
	k.t.Helper()
	k.stdin.Close()
	if err := k.cmd.Wait(); err != nil {
		k.t.Errorf("talk: %v\n%s", err, k.out)
	}
}

// judge checks that it received the same configurations as a witness at the same daemon: left
// members in the transitional one, and joined members in the regular one.
func (k *talk) judge(w *witness) {
	k.t.Helper()
	var want []string
	for i := range w.events {
		e := &w.events[i]
		if e.Kind != trace.Change {
			continue
		}
		line := fmt.Sprintf("* configuration %d/%d:", e.Config.Rep, e.Config.Epoch) + list("members", e.Members)
		if e.View == trace.Transitional {
			line += list("left", e.Left)
		} else {
			line += list("joined", e.Joined)
		}
		want = append(want, line)
	}
	got := strings.Split(strings.TrimSuffix(k.out.String(), "\n"), "\n")
	at := slices.Index(want, got[0])
	if at < 0 || len(got) < 15 { // two daemons' deaths, two starts, three partitions, three meetings: pairs
		k.t.Errorf("talk was told\n%s\nand the witness\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
		return
	}
	want = want[at:]
	if len(got) > len(want) || !slices.Equal(got, want[:len(got)]) {
		k.t.Errorf("talk was told\n%s\nand not\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

func list(name string, ids []uint32) (text string) {
	for _, id := range ids {
		text += fmt.Sprint(" ", id)
	}
	if text != "" {
		text = " " + name + text
	}
	return text
}

// TestTalkAmongOthers: talk does not take the messages of another program at the same daemon for its own, and ends only when its
// own last one has arrived.
func TestTalkAmongOthers(t *testing.T) {
	socket := serve(t, daemon.Policy{})
	c, out := command(t, socket, plain.program(t, "examples/talk.c"), "talk")
	k := startTalk(t, c, out)
	other, err := evs.Dial(t.Context(), socket, evs.HandleOptions{GroupChanges: true})
	if err != nil {
		t.Fatal(err)
	}
	defer other.Close()
	if err := other.Join(t.Context(), evs.GroupNamed("talk")); err != nil {
		t.Fatal(err)
	}
	const n = 100
	received := 0
	for e, err := range other.Events(t.Context()) {
		if err != nil {
			t.Fatal(err)
		}
		if e.Kind == evs.GroupChanged && len(e.GroupChange.Members) == 2 { // talk is there
			for range n {
				if err := other.McastJoined(t.Context(), evs.Agreed, []byte("from the other")); err != nil {
					t.Fatal(err)
				}
			}
		}
		if e.Kind == evs.Deliver {
			received++
		}
		if received == n {
			break
		}
	}
	io.WriteString(k.stdin, strings.Repeat("line\n", n/2)+"the last line\n")
	k.end()
	if !strings.HasSuffix(out.String(), "1: the last line\n") {
		t.Errorf("it printed\n%s", out)
	}
}
