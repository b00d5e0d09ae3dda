package evs_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"stampede/evs"
	"stampede/internal/testkit/rig"
	"stampede/internal/testkit/testenv"
)

// nameServer knows the names that end in ".test" (RFC 6761).
var nameServer struct {
	mu    sync.Mutex
	names map[string][]netip.Addr
}

func init() {
	system := *evs.LookUpFunc
	*evs.LookUpFunc = func(ctx context.Context, host string, v6 bool) ([]netip.Addr, error) {
		switch {
		case host == "silent.test", v6 && host == "silent6.test":
			<-ctx.Done()
			return nil, ctx.Err()
		case host == "slow.test": // as if the first name server were silent for each of several search domains
			select {
			case <-time.After(40 * time.Second):
			case <-ctx.Done():
				return nil, ctx.Err()
			}
		case !strings.HasSuffix(host, ".test") && host != "servfail":
			return system(ctx, host, v6)
		}
		nameServer.mu.Lock()
		defer nameServer.mu.Unlock()
		otherVersion := func(a netip.Addr) bool { return a.Is6() != v6 }
		if a := slices.DeleteFunc(slices.Clone(nameServer.names[host]), otherVersion); len(a) > 0 {
			return a, nil
		}
		if strings.HasPrefix(host, "servfail") || host == "refused.test" {
			return nil, &net.DNSError{Err: "server misbehaving", Name: host, IsTemporary: host != "refused.test"}
		}
		return nil, &net.DNSError{Err: "no such host", Name: host, IsNotFound: true}
	}
}

func setName(host string, addresses ...string) {
	nameServer.mu.Lock()
	defer nameServer.mu.Unlock()
	if nameServer.names == nil {
		nameServer.names = map[string][]netip.Addr{}
	}
	nameServer.names[host] = nil
	for _, a := range addresses {
		nameServer.names[host] = append(nameServer.names[host], netip.MustParseAddr(a))
	}
}

// Processors that know one name find each other as soon as it stands for their addresses. Another
// name, whose server does not answer, does not delay that.
func TestPeerNames(t *testing.T) {
	testenv.Real(t)
	testenv.NotShort(t)
	t.Parallel()
	if runtime.GOOS != "linux" {
		t.Skip("needs 127.0.0.2")
	}
	setName("service.test")
	port := testenv.FreePorts(t, "127.0.0.1", 1)[0].Port()
	var cs []evs.Config
	for i := range 3 {
		cs = append(cs, evs.Config{
			ID: evs.ProcessorID(i + 1), Bind: netip.AddrPortFrom(netip.AddrFrom4([4]byte{127, 0, 0, byte(i + 1)}), port),
			PeerNames: []string{"silent.test:1", fmt.Sprint("service.test:", port)}, FailureTimeout: time.Minute,
		})
	}
	ds := diaries(t, cs)
	setName("service.test", "::1", "127.0.0.1", "127.0.0.2", "127.0.0.3")
	untilMembers(t, ds, 1, 2, 3)
	mark(t, ds, "end")
	judge(t, ds)
}

func TestLookUpPeers(t *testing.T) {
	setName("two.test", "192.0.2.1", "192.0.2.2")
	setName("six.test", "2001:db8::1")
	c := evs.Config{Peers: []netip.AddrPort{netip.MustParseAddrPort("192.0.2.9:9")}, PeerNames: []string{"two.test:5", "six.test:6", "none.test:7", "192.0.2.3:8"}}
	found, err := c.LookUpPeers(testContext(t))
	if fmt.Sprint(found) != "[192.0.2.9:9 192.0.2.1:5 192.0.2.2:5 192.0.2.3:8]" {
		t.Error(found)
	}
	if err == nil || err.Error() != "six.test has only IPv6 addresses (2001:db8::1), but this processor uses IPv4: "+
		"set bind to an IPv6 address or to [::] with a port, or give the name an IPv4 address\nlookup none.test: no such host" {
		t.Error(err)
	}
	c.Bind = netip.MustParseAddrPort("[::]:0")
	c.Peers, c.PeerNames = nil, c.PeerNames[:2]
	found, err = c.LookUpPeers(testContext(t))
	if fmt.Sprint(found) != "[[2001:db8::1]:6]" || !strings.Contains(fmt.Sprint(err), "two.test has only IPv4 addresses (192.0.2.1), but this processor uses IPv6") {
		t.Error(found, err)
	}
}

func TestBindName(t *testing.T) {
	setName("far.test", "192.0.2.1")
	setName("debian.test", "127.0.1.1") // as in the file /etc/hosts of Debian
	for name, want := range map[string]string{
		"far.test":    "evs: Config.BindName: far.test stands for [192.0.2.1], and at none of these addresses can others reach this host: use one that the command ip address shows",
		"debian.test": "evs: Config.BindName: debian.test stands for [127.0.1.1], and",
		"none.test":   "evs: Config.BindName: lookup none.test: no such host: use an address of this host",
	} {
		_, err := evs.New(evs.Config{ID: 1, BindName: name, Insecure: true})
		var about *evs.ConfigError
		if !errors.As(err, &about) || !strings.HasPrefix(err.Error(), want) {
			t.Errorf("%s: %v", name, err)
		}
	}
	setName("six.test", "2001:db8::1")
	_, err := evs.New(evs.Config{ID: 1, BindName: "six.test", Multicast: netip.MustParseAddrPort("239.192.7.1:5500"), Insecure: true})
	if !strings.Contains(fmt.Sprint(err), "use only IPv4 or only IPv6") {
		t.Error(err)
	}
	own, err := net.InterfaceAddrs()
	must(t, err)
	for _, a := range own {
		a, _ := netip.ParsePrefix(a.String())
		if !a.Addr().Is4() || a.Addr().IsLoopback() {
			continue
		}
		setName("own.test", "127.0.1.1", "2001:db8::1", a.Addr().String())
		p, err := evs.New(evs.Config{ID: 1, BindName: "own.test", Insecure: true})
		must(t, err)
		if got := p.Info().Local.Addr(); got != a.Addr() {
			t.Errorf("bound to %v, not %v", got, a.Addr())
		}
		p.Close()
		return
	}
}

// The advice names a peer that cannot be looked up, as long as this is so.
func TestAdviceNamesUnknownPeer(t *testing.T) {
	testenv.Real(t)
	testenv.NotShort(t)
	t.Parallel()
	setName("new.test")
	c := configs(t, 1, unicast)[0]
	c.PeerNames, c.Expect, c.StartTogether = []string{"new.test:1"}, evs.Expected{Count: 2}, false
	p := open(t, []evs.Config{c})[0]
	awaitAdvice(t, p, "start one more processor, or correct new.test:1 in peers")
	setName("new.test", "::1")
	awaitAdvice(t, p, "new.test has only IPv6 addresses")
	setName("new.test", "127.0.0.1")
	rig.Until(t, "the advice is gone", func() bool { return !strings.Contains(p.Stats().Advice, "new.test") })
	awaitAdvice(t, p, "127.0.0.1:1")
}

func TestSlowNameResolvesAndSilentNameDoesNotDelayClose(t *testing.T) {
	hasOwnNetwork(t)
	inBubble(t, func(t *testing.T) {
		setName("slow.test", "127.0.0.9")
		c := configs(t, 1, unicast)[0]
		c.PeerNames = []string{"slow.test:1", "silent.test:1"}
		c.Expect = evs.Expected{Count: 2}
		c.StartTogether = false
		p := open(t, []evs.Config{c})[0]
		time.Sleep(45 * time.Second)
		if advice := p.Stats().Advice; !strings.Contains(advice, "127.0.0.9:1") {
			t.Errorf("the address of the slow name is not tried: %s", advice)
		}
		began := time.Now()
		must(t, p.Close())
		if took := time.Since(began); took > time.Second {
			t.Errorf("Close takes %v of simulated time", took)
		}
	})
}

func TestContextEndsTheWaitForNameServers(t *testing.T) {
	hasOwnNetwork(t)
	for _, c := range []evs.Config{
		{ID: 1, Insecure: true, BindName: "silent.test"},
		{ID: 1, Insecure: true, PeerNames: []string{"silent.test:1"}},
	} {
		inBubble(t, func(t *testing.T) {
			ctx, cancel := context.WithCancel(t.Context())
			time.AfterFunc(time.Second, cancel)
			began := time.Now()
			_, err := evs.ListenContext(ctx, c)
			if took := time.Since(began); err != context.Canceled || took > time.Second {
				t.Errorf("ListenContext returns %v after %v of simulated time", err, took)
			}
		})
	}
}

func TestAdviceForStoppedContainerIsToStartIt(t *testing.T) {
	testenv.Real(t)
	testenv.NotShort(t)
	t.Parallel()
	setName("container.test", "127.0.0.1")
	cs := configs(t, 2, unicast)
	cs[0].PeerNames = []string{fmt.Sprint("container.test:", cs[1].Bind.Port())}
	ps := open(t, cs)
	setName("container.test")
	must(t, ps[1].Leave(testContext(t)))
	awaitAdvice(t, ps[0], "start processor 2; "+cs[0].PeerNames[0]+" does not resolve now")
}
