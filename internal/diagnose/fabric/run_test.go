package fabric

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"stampede/internal/remote/hosts"
	"stampede/internal/testkit/testenv"
)

// No test here looks at the rates of TCP streams, which keep all cores busy while they last.
// networks counts the networks of 127.77.0.0/16 that tests have taken. It begins at random, because another process
// may run these tests at the same time.
var networks atomic.Uint32

func init() { networks.Store(rand.Uint32N(250)) }

// loopback returns probers in this process, and options for them.
func loopback(t *testing.T, n int) (all []Host, o Options) {
	testenv.Real(t)
	testenv.NeedLinux(t)
	network := byte(1 + networks.Add(1)%250)
	for i := range n {
		p := hosts.Func(fmt.Sprint("host", i+1), Work)
		t.Cleanup(func() { hosts.Stop(time.Minute, p) })
		all = append(all, Host{Name: p.Name(), Process: p, Address: netip.AddrPortFrom(netip.AddrFrom4([4]byte{127, 77, network, byte(i + 1)}), 7400)})
	}
	group := netip.AddrFrom4([4]byte{239, 255, 77, network})
	return all, Options{Multicast: group, Flows: 2, singles: 1000, Limits: DefaultLimits(), Progress: func(string) {}}
}

// All tests are made. Hosts that are absent, do not start, or die meanwhile are named first, and the
// others are tested.
func TestRunOverLoopback(t *testing.T) {
	testenv.NotShort(t)
	t.Parallel()
	all, o := loopback(t, 7)
	all[0].Process, all[0].Absent = nil, errors.New("host1 cannot be reached")
	all[2].Process = hosts.Func("host3", func(context.Context, io.Reader, io.Writer) error { return io.ErrUnexpectedEOF })
	o.Quiet, o.Streams = time.Millisecond, 2
	o.Progress = func(what string) {
		if strings.Contains(what, "rate, round 2") {
			all[4].Process.Kill()
		}
	}
	r, err := Run(t.Context(), all, o)
	testenv.Must(t, err)
	if untested := strings.Join(r.Untested, " "); untested != "host1 host3 host5" || r.BadHosts() != nil || len(r.Findings) != 3 || len(r.Hosts) != 4 || r.Flows != 2 {
		t.Errorf("%d hosts, %d flows: %v", len(r.Hosts), r.Flows, r.Findings)
	}
	for test := range numTests {
		links := 0
		for from := range r.Hosts {
			for to := range r.Hosts {
				l := r.link(test, from, to)
				if links += min(l.Sent, 1); l.Received != l.Sent || l.Losses != 0 {
					t.Errorf("%v, %d to %d: %+v", test, from+1, to+1, l)
				}
			}
		}
		if test <= AfterQuiet && links != 4*3 || test >= UnicastAlone && links < 4 {
			t.Errorf("%v has %d links", test, links)
		}
	}
	var text bytes.Buffer
	if err := r.Print(&text); err != nil || !strings.Contains(text.String(), "while others flood") {
		t.Errorf("%v, %s", err, &text)
	}
}

func TestRunNeedsTwoHosts(t *testing.T) {
	all, o := loopback(t, 2)
	all[1].Address = all[0].Address
	if r, err := Run(t.Context(), all, o); r != nil || err == nil || !strings.Contains(err.Error(), "--port") {
		t.Errorf("%v", err)
	}
}

// A burn-in that is interrupted has the result of its passes.
func TestInterruptedBurnIn(t *testing.T) {
	t.Parallel()
	all, o := loopback(t, 2)
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	o.For, o.Multicast = time.Hour, netip.Addr{}
	o.Progress = func(what string) {
		if strings.HasPrefix(what, "pass 2") {
			interrupt()
		}
	}
	r, err := Run(ctx, all, o)
	if !errors.Is(err, context.Canceled) || r == nil || len(r.Timeline) != 1 || r.Findings == nil || len(r.Findings) > 0 { // nil would be null in JSON
		t.Errorf("%v, %+v", err, r)
	}
}

// The test leaves out the ports that another program occupies on one host, and blames nobody.
func TestOccupiedPorts(t *testing.T) {
	testenv.NotShort(t)
	t.Parallel()
	all, o := loopback(t, 3)
	o.Streams = 1
	occupy := func(host int, port uint16) {
		c, err := net.ListenUDP("udp", net.UDPAddrFromAddrPort(netip.AddrPortFrom(all[host].Address.Addr(), port)))
		testenv.Must(t, err)
		t.Cleanup(func() { c.Close() })
	}
	occupy(1, 7400)
	occupy(1, 7402)
	for _, port := range candidates(7400) {
		occupy(2, port)
	}
	l, err := net.ListenTCP("tcp", net.TCPAddrFromAddrPort(all[1].Address))
	testenv.Must(t, err)
	defer l.Close()
	r, err := Run(t.Context(), all, o)
	testenv.Must(t, err)
	if p := r.Ports; !slices.Equal(p.UDP, []uint16{7401, 7404}) || p.Multicast != 7403 || p.TCP != 7401 || p.Unusual || r.link(TCPOne, 0, 1).Received != 1 {
		t.Errorf("%+v, TCP %+v", p, r.link(TCPOne, 0, 1))
	}
	if text := summary(t, r); r.BadHosts() != nil || !slices.Equal(r.Untested, []string{"host3"}) ||
		!strings.Contains(text, "other programs on host2 occupy") || !strings.Contains(text, "occupy most ports") {
		t.Errorf("bad are %v: %s", r.BadHosts(), text)
	}
}
