package sock

import (
	"errors"
	"net"
	"net/netip"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"stampede/internal/kernel/netif"
	"stampede/internal/lab"
	"stampede/internal/testkit/rig"
	"stampede/internal/testkit/testenv"
)

// awaitCarrier waits until the kernel reports the carrier of a new interface, which may take seconds.
func awaitCarrier(t *testing.T, h *lab.Host, name string) {
	t.Helper()
	must(t, h.Enter(func() {
		for end := time.Now().Add(testPatience); time.Now().Before(end); time.Sleep(time.Millisecond) {
			if ifi, err := net.InterfaceByName(name); err != nil || ifi.Flags&net.FlagRunning != 0 {
				return
			}
		}
	}))
}

// addKeepalived adds an address to eth0 as keepalived does: with its mark. Old versions of ip(8) cannot.
func addKeepalived(t *testing.T, address string) {
	t.Helper()
	ifi, err := net.InterfaceByName(lab.Interface)
	must(t, err)
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_CLOEXEC, unix.NETLINK_ROUTE)
	must(t, err)
	defer unix.Close(fd)
	const ifaProto = 11
	a := netip.MustParseAddr(address).AsSlice()
	head := append([]byte{unix.AF_INET, 24, 0, 0}, netif.Number(ifi.Index)...) // struct ifaddrmsg
	if _, err := netif.Request(fd, unix.RTM_NEWADDR, unix.NLM_F_CREATE, head, netif.Attribute(unix.IFA_LOCAL, a), netif.Attribute(unix.IFA_ADDRESS, a),
		netif.Attribute(ifaProto, []byte{unix.RTPROT_KEEPALIVED})); err != nil {
		t.Fatal(err)
	}
}

// A socket that may choose its address takes the one that the kernel would send from, and that stays with the host.
func TestChosenAddress(t *testing.T) {
	t.Parallel()
	l := newLab(t, 1)
	h := &l.Hosts[0]
	group, peer := Config{Group: rawGroup}, Config{Peers: []netip.AddrPort{netip.MustParseAddrPort("10.7.0.3:5501")}}
	onInterface := Config{Group: rawGroup, Interface: lab.Interface}
	group6 := Config{Group: netip.MustParseAddrPort("[ff05::7]:7400")}
	for name, c := range map[string]struct {
		commands string
		config   Config
		want     string
	}{
		"the network of the peers comes second":            {"addr add 198.51.100.1/24 dev eth0\naddr add 10.7.0.1/24 dev eth0", peer, "10.7.0.1"},
		"the route has a source":                           {"addr add 198.51.100.1/24 dev eth0\naddr add 10.7.0.1/24 dev eth0\nroute add default dev eth0 src 10.7.0.1", group, "10.7.0.1"},
		"keepalived was first":                             {"addr add 10.7.0.100/32 dev eth0\naddr add 10.7.0.1/24 dev eth0\nroute add default dev eth0", group, "10.7.0.1"},
		"keepalived was first, and the interface is given": {"addr add 10.7.0.100/32 dev eth0\naddr add 10.7.0.1/24 dev eth0", onInterface, "10.7.0.1"},
		"a cloud gives an address without a network":       {"addr add 10.7.0.1/32 dev eth0\nroute add default dev eth0", group, "10.7.0.1"},
		"no route leads to the group":                      {"addr add 10.7.0.1/24 dev eth0", group, "10.7.0.1"},
		"an address of IPv6 is being replaced":             {"addr add fd07::9/64 dev eth0 nodad preferred_lft 0\naddr add fd07::1/64 dev eth0 nodad", group6, "fd07::1"},
	} {
		mustIP(t, h, "addr flush dev eth0\nroute flush table main\n"+c.commands)
		if s := openAt(t, h, c.config); s.Local().Addr() != netip.MustParseAddr(c.want) {
			t.Errorf("%s: %v, want %s", name, s.Local(), c.want)
		}
	}
	mustIP(t, h, "addr flush dev eth0")
	must(t, h.Enter(func() { addKeepalived(t, "10.7.0.100") }))
	mustIP(t, h, "addr add 10.7.0.1/24 dev eth0")
	if s := openAt(t, h, onInterface); s.Local().Addr() != netip.MustParseAddr("10.7.0.1") {
		t.Errorf("keepalived was first, and its address has a network: %v", s.Local())
	}
	mustIP(t, h, "addr flush dev eth0\nroute flush table main\naddr add 10.7.0.1/24 dev eth0\nlink add eth1 type veth peer name eth2\naddr add 10.8.0.1/24 dev eth1\nlink set eth1 up\nlink set eth2 up")
	awaitCarrier(t, h, "eth1")
	if err := h.Enter(func() {
		_, err := Open(group)
		var wrong *ConfigError
		if !errors.As(err, &wrong) || !strings.Contains(err.Error(), "eth0, eth1") {
			t.Errorf("two interfaces and no route: %v", err)
		}
	}); err != nil {
		t.Fatal(err)
	}
}

// A socket on the second card of a network hears nobody if rp_filter is strict, and says what to change.
func TestStrictReverseFilter(t *testing.T) {
	testenv.NeedCommand(t, "sysctl")
	t.Parallel()
	l := newLab(t, 1)
	h := &l.Hosts[0]
	mustIP(t, h, "link add eth1 type veth peer name eth2\nlink set eth1 up\nlink set eth2 up\naddr add 10.77.0.11/24 dev eth1")
	awaitCarrier(t, h, "eth1")
	rig.On(t, h, "sysctl -w net/ipv4/conf/all/rp_filter=1 net/ipv4/conf/eth1/rp_filter=1")
	near := Config{Bind: netip.MustParseAddrPort("10.77.0.11:0"), Group: rawGroup}
	far := near
	far.Group, far.Peers = netip.AddrPort{}, []netip.AddrPort{netip.MustParseAddrPort("10.99.0.3:5501")}
	check := func(c Config) (err error) {
		t.Helper()
		s := openAt(t, h, c)
		if failed := h.Enter(func() { err = s.CheckHost() }); failed != nil {
			t.Fatal(failed)
		}
		return err
	}
	if err := check(far); err != nil {
		t.Errorf("no way leads to the peer, and CheckHost says %v", err)
	}
	mustIP(t, h, "route add 10.99.0.0/24 dev eth0")
	for _, c := range []Config{near, far} {
		err := check(c)
		if err == nil {
			t.Fatal("the kernel drops everything, and CheckHost says nothing")
		}
		_, cure, _ := strings.Cut(err.Error(), ": ")
		rig.On(t, h, cure)
		if err := check(c); err != nil {
			t.Errorf("after %s: %v", cure, err)
		}
		rig.On(t, h, "sysctl -w net/ipv4/conf/eth1/rp_filter=1")
	}
	if err := check(Config{Bind: netip.AddrPortFrom(h.IPv4, 0), Group: rawGroup}); err != nil {
		t.Errorf("the first card: %v", err)
	}
}
