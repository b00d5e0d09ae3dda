package compat

import (
	"context"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"stampede/internal/lab"
	"stampede/internal/testkit/rig"
	"stampede/internal/testkit/testenv"
)

// member is a host of a cluster with its daemon.
type member struct {
	id               int
	host             *lab.Host
	settings, socket string
	daemon           *rig.Process
}

// newCluster starts a released daemon on each host of a lab. They use only the first link.
func (r *release) newCluster(t *testing.T, hosts, links int) (l *lab.Lab, members []*member) {
	l = rig.Lab(t, hosts, links)
	dir := t.TempDir()
	output(t, dir, r.older, "keygen", "key")
	for i := range l.Hosts {
		m := &member{id: i + 1, host: &l.Hosts[i], settings: filepath.Join(dir, fmt.Sprint(i+1, ".toml")), socket: filepath.Join(dir, fmt.Sprint("socket", i+1))}
		m.configure(t, fmt.Sprintf(`"%v:5501"`, m.host.IPv4))
		m.start(t, r.older)
		members = append(members, m)
	}
	return l, members
}

// configure writes the settings of a member, with the given value of bind.
func (m *member) configure(t *testing.T, bind string) {
	text := fmt.Sprintf("id = %d\nbind = %s\nmulticast = \"239.192.7.1:5500\"\nkey = \"key\"\ndetect = \"20s\"\n[daemon]\nsocket = %q\n", m.id, bind, m.socket)
	testenv.Must(t, os.WriteFile(m.settings, []byte(text), 0o600))
}

// testUpgrade replaces the daemons of a cluster one after the other: first by the present version,
// and then by the released one again. Released programs on the other hosts send all the time,
// and lose no message.
func (r *release) testUpgrade(t *testing.T) {
	_, members := r.newCluster(t, 5, 1)
	for _, program := range []string{r.newer, r.older} {
		for i, m := range members {
			r.replace(t, m, program, slices.Delete(slices.Clone(members), i, i+1))
		}
	}
}

func (m *member) start(t *testing.T, program string) {
	t.Helper()
	m.daemon = start(t, append(m.host.Launcher(), program, "daemon", "--config", m.settings)...)
}

func (r *release) wait(t *testing.T, m *member, args ...string) {
	t.Helper()
	output(t, "", append([]string{r.older, "wait", "--timeout", "3m", "--socket", m.socket}, args...)...)
}

// replace replaces the daemon of a member.
func (r *release) replace(t *testing.T, m *member, program string, others []*member) {
	t.Helper()
	r.wait(t, m, "--members", fmt.Sprint(len(others)+1))
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	var receivers []*rig.Process
	for _, o := range others {
		receivers = append(receivers, start(t, r.older, "recv", "news", "--raw", "--socket", o.socket))
		r.wait(t, o, "news")
	}
	senders, flood := make(chan sender, len(others)), &flood{receivers: receivers}
	for _, o := range others {
		go func() { senders <- r.send(ctx, o, flood) }()
	}
	for _, o := range others {
		receivers[0].Await(t, fmt.Sprintf("(?m)^(%s) ", o.host.Namespace))
	}

	output(t, "", r.older, "leave", "--socket", m.socket)
	<-m.daemon.Ended
	m.start(t, program)
	r.wait(t, m, "--members", fmt.Sprint(len(others)+1))

	stop()
	sent := map[string]int{}
	for range others {
		s := <-senders
		testenv.Must(t, s.err)
		sent[s.name] = s.messages
	}
	output(t, "", r.older, "send", "--group", "news", "--socket", m.socket, "end")
	var orders []string
	for _, p := range receivers {
		p.Await(t, `\n(end)\n`)
		orders = append(orders, p.Log(t))
		p.Stop(t, os.Kill)
		testenv.Must(t, os.Remove(p.LogFile)) // it is large
	}
	if len(slices.Compact(orders)) > 1 {
		t.Error("two programs received different messages, or in different orders")
	}
	got := map[string]int{}
	for line := range strings.Lines(strings.TrimSuffix(orders[0], "end\n")) {
		name, number, _ := strings.Cut(strings.TrimSpace(line), " ")
		n, err := strconv.Atoi(number)
		if err != nil || n != got[name]+1 {
			t.Fatalf("after message %d of %s came %q", got[name], name, line)
		}
		got[name] = n
	}
	if !maps.Equal(got, sent) {
		t.Errorf("received %v, sent %v", got, sent)
	}
	t.Logf("%s: %d messages of %d bytes", m.host.Namespace, strings.Count(orders[0], "\n"), messageBytes)
}

// A flood keeps its senders only so far ahead of the receivers that no daemon disconnects one.
type flood struct {
	receivers []*rig.Process
	sent      atomic.Int64 // bytes
}

const (
	messageBytes = 100
	floodAhead   = 1 << 20 // bytes

	// burstPause is the time between two bursts of a sender. Without it, the senders take all CPUs.
	burstPause = 25 * time.Millisecond
)

// isAhead reports whether the senders must wait.
func (f *flood) isAhead() bool {
	return slices.ContainsFunc(f.receivers, func(p *rig.Process) bool {
		info, err := os.Stat(p.LogFile)
		return err != nil || f.sent.Load()-info.Size() > floodAhead
	})
}

// sender is a program that has sent numbered messages.
type sender struct {
	name     string
	messages int
	err      error
}

// send sends messages through the daemon of a member until ctx ends.
func (r *release) send(ctx context.Context, m *member, f *flood) sender {
	s := sender{name: m.host.Namespace}
	cmd := exec.Command(r.older, "send", "--group", "news", "--lines", "--socket", m.socket)
	in, err := cmd.StdinPipe()
	if err == nil {
		err = cmd.Start()
	}
	for err == nil && ctx.Err() == nil {
		if time.Sleep(burstPause); f.isAhead() {
			continue
		}
		var lines []byte
		for range 100 {
			s.messages++
			lines = fmt.Appendf(lines, "%s %0*d\n", s.name, messageBytes-len(s.name)-1, s.messages)
		}
		f.sent.Add(int64(len(lines)))
		_, err = in.Write(lines)
	}
	if err == nil {
		in.Close()
		err = cmd.Wait()
	}
	s.err = err
	return s
}
