package sock

import (
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"stampede/internal/kernel/poll"
	"stampede/internal/lab"
	"stampede/internal/testkit/testenv"
)

// noEpollParams is a kernel before Linux 6.9.
func noEpollParams(*poll.EpollParams) error {
	return os.NewSyscallError("ioctl EPIOCSPARAMS", unix.ENOTTY)
}

// polledHost is a host of a lab whose interface can be polled and whose
// interrupts can be suspended.
type polledHost struct {
	*lab.Host
	t      testing.TB
	netdev *poll.Netdev
	ifi    *net.Interface
}

func newPolledHost(t *testing.T, h *lab.Host) *polledHost {
	t.Helper()
	testenv.NeedCommand(t, "ethtool")
	p := &polledHost{Host: h, t: t}
	// veth receives through NAPI, as a real card does, if it has GRO and its
	// peer, on the bridge of the lab, has no TSO (drivers/net/veth.c).
	p.run(h.Namespace, "ethtool", "-K", lab.Interface, "gro", "on")
	p.run(strings.TrimSuffix(h.Namespace, "-1")+"-0", "ethtool", "-K", "host1", "tso", "off")
	p.enter(func() {
		var err error
		if p.ifi, err = net.InterfaceByName(lab.Interface); err != nil {
			t.Fatal(err)
		}
		if p.netdev, err = poll.DialNetdev(); err != nil {
			testenv.Skip(t, "needs Linux 6.13: "+err.Error())
		}
	})
	t.Cleanup(func() { p.netdev.Close() })
	if _, err := p.netdev.Queues(p.ifi.Index); err != nil {
		testenv.Skip(t, "needs Linux 6.13: "+err.Error())
	}
	if err := p.netdev.Set(p.queue(), poll.NAPISuspend, 0); err != nil {
		testenv.Skip(t, err.Error())
	}
	p.set(poll.NAPIDefers, 100)
	p.set(poll.NAPIFlush, 20_000)
	return p
}

// run runs a command in a namespace.
func (p *polledHost) run(namespace string, command ...string) {
	p.t.Helper()
	testenv.Output(p.t, exec.Command("ip", append([]string{"netns", "exec", namespace}, command...)...))
}

// set changes a setting of all queues.
func (p *polledHost) set(setting uint16, value int) {
	p.t.Helper()
	all, err := p.netdev.Queues(p.ifi.Index)
	for _, q := range all {
		err = errors.Join(err, p.netdev.Set(q, setting, value))
	}
	must(p.t, err)
}

func (p *polledHost) enter(f func()) {
	p.t.Helper()
	must(p.t, p.Enter(f))
}

// queue returns the only queue of the interface.
func (p *polledHost) queue() poll.Queue {
	p.t.Helper()
	all, err := p.netdev.Queues(p.ifi.Index)
	if err != nil || len(all) != 1 {
		p.t.Fatalf("queues %v, %v", all, err)
	}
	return all[0]
}

// polled returns the number of packets that programs on the host have taken
// from its network card by busy polling.
func (p *polledHost) polled() (n int) {
	p.t.Helper()
	p.enter(func() {
		b, err := os.ReadFile("/proc/thread-self/net/netstat") // a line of names, then a line of values
		must(p.t, err)
		lines := strings.Split(string(b), "\n")
		values := strings.Fields(lines[1])
		for i, name := range strings.Fields(lines[0]) {
			if name == "BusyPollRxPackets" {
				fmt.Sscan(values[i], &n)
			}
		}
	})
	return n
}

// pollingConfig is for a socket on a polledHost.
func pollingConfig() Config {
	return Config{Group: rawGroup, Interface: lab.Interface, BusyPoll: 50 * time.Microsecond, GRO: Off}
}

// While a socket is open, its Wait takes datagrams from the card, and the
// card's interrupts can be suspended. Close restores the card's setting.
func TestBusyPollSuspendsInterrupts(t *testing.T) {
	defer hang(t)()
	l := newLab(t, 2)
	h := newPolledHost(t, &l.Hosts[0])
	s, other := openAt(t, h.Host, pollingConfig()), openAt(t, &l.Hosts[1], rawConfig(Native))
	if f := s.Info().BusyPoll; f.Mode != ModeOn {
		t.Fatalf("busy polling: %v", f)
	}
	if q := h.queue(); q.Suspend == 0 {
		t.Errorf("the socket is open: %+v", q)
	}
	second := openAt(t, h.Host, pollingConfig())
	if f := second.Info().BusyPoll; f.Mode != ModeOn {
		t.Errorf("busy polling of a second socket: %v", f)
	}
	second.Close()
	if q := h.queue(); q.Suspend == 0 {
		t.Errorf("the second socket has changed the setting of the first: %+v", q)
	}
	// The first datagram arrives by interrupt, and later ones by polling.
	for before, want := h.polled(), run(3, 100, 0); h.polled() < before+10; {
		mustSend(t, other, batchOf(everyone, want...))
		same(t, collect(t, s, len(want)), other.Local(), want)
	}
	s.Close()
	if q := h.queue(); q.Suspend != 0 {
		t.Errorf("the socket is closed: %+v", q)
	}
}

// Where interrupts cannot be suspended, the socket says why, and Receive polls
// the card.
func TestBusyPollFallsBack(t *testing.T) {
	l := newLab(t, 1)
	h := newPolledHost(t, &l.Hosts[0])
	for _, c := range []struct {
		cause   string
		prepare func(c *Config, k *faulty)
	}{
		{"with gro", func(c *Config, _ *faulty) { c.GRO = Auto }},
		{"raw sockets", func(c *Config, _ *faulty) { c.Kind = Raw }},
		{"EPIOCSPARAMS", func(_ *Config, k *faulty) { k.onEpoll = noEpollParams }},
		{"gro_flush_timeout", func(*Config, *faulty) { h.set(poll.NAPIFlush, 0) }},
		{"2 receive queues", func(*Config, *faulty) { h.run(h.Namespace, "ethtool", "-L", lab.Interface, "rx", "2") }},
		{"NAPI", func(*Config, *faulty) { h.run(h.Namespace, "ethtool", "-K", lab.Interface, "gro", "off") }},
	} {
		config, k := pollingConfig(), &faulty{}
		c.prepare(&config, k)
		var s *Socket
		h.enter(func() { s = openOn(t, k, config) })
		told := find(s.Degradations(), "busy-poll")
		if f := s.Info().BusyPoll; f.Mode != ModeFallback || told == nil || !strings.Contains(f.Cause, c.cause) || told.Cause.Error() != f.Cause {
			t.Errorf("%s: %v, told %v", c.cause, f, told)
		}
		if us, err := k.getsockopt(s.impl.(*nativeSocket).group, unix.SOL_SOCKET, unix.SO_BUSY_POLL); us != 50 || err != nil {
			t.Errorf("%s: SO_BUSY_POLL is %d µs, %v", c.cause, us, err)
		}
		s.Close()
		if all, err := h.netdev.Queues(h.ifi.Index); err != nil || len(all) > 0 && all[0].Suspend != 0 {
			t.Errorf("%s: the setting of the card remains: %v, %v", c.cause, all, err)
		}
	}
}

// On the loopback interface there is no card, so busy polls return at once.
func init() {
	openBusyPolling = func(t *testing.T) *Socket {
		s := mustOpen(t, Config{Bind: home4})
		n := s.impl.(*nativeSocket)
		n.sleeper = nil // as with Config.BusyPoll
		if err := n.waiter.Poller.StartBusyPoll(50*time.Microsecond, n.kernel.setEpollParams); err != nil {
			testenv.Skip(t, "needs Linux 6.9: "+err.Error())
		}
		n.pollsCard = true
		return s
	}
}
