package sock

import (
	"net/netip"
	"os/exec"
	"strings"
	"testing"

	"stampede/internal/lab"
)

const (
	slave      = "link set eth0 down|link set eth0 master up0|link set eth0 up"
	vlan       = "link add link eth0 up0 type vlan id 5"
	vlanOnBond = "link add bond0 type bond|link set eth0 down|link set eth0 master bond0|link set bond0 up|link add link bond0 up0 type vlan id 5"
)

// Raw sockets work on interfaces that the kernel makes from others. The other end has a
// native socket, so both understand each other there.
func TestRawOnVirtualInterfaces(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ name, commands string }{
		{"macvlan", "link add link eth0 up0 type macvlan mode bridge"},
		{"bridge", "link add up0 type bridge mcast_snooping 0|" + slave},
		{"vlan", vlan},
		{"bond active-backup", "link add up0 type bond mode active-backup|" + slave},
		{"bond balance-rr", "link add up0 type bond mode balance-rr|" + slave},
		{"vlan on a bond", vlanOnBond},
	} {
		t.Run(c.name, func(t *testing.T) {
			l := newLab(t, 2)
			raw := openAbove(t, &l.Hosts[0], c.commands, Raw)
			native := openAbove(t, &l.Hosts[1], c.commands, Native)
			mustBeRaw(t, raw)
			meet(t, raw, native)
			for _, datagrams := range datagramsOfAllSizes() {
				mustSend(t, raw, batchOf(everyone, datagrams...))
				expectFrom(t, native, raw.Local(), datagrams, 0, 1)
				mustSend(t, native, batchOf(everyone, datagrams...))
				expectFrom(t, raw, native.Local(), datagrams, 1, 0)
			}
			mustBeRaw(t, raw)

			raw.Close()
			ring := openAt(t, &l.Hosts[0], Config{Kind: Ring, Group: rawGroup, Interface: "up0"})
			meet(t, ring, native)
			for _, datagrams := range datagramsOfAllSizes() {
				transfer(t, ring, native, datagrams)
				transfer(t, native, ring, datagrams)
			}
			if ring.Info().Kind != Ring {
				t.Error(ring.Degradations())
			}
		})
	}
}

// A VLAN can leave the tags in its frames. Then the socket is a native one.
func TestRawWithTagsInFrames(t *testing.T) {
	t.Parallel()
	l := newLab(t, 2)
	s := openAbove(t, &l.Hosts[0], vlan+" reorder_hdr off", Raw)
	if d := find(s.Degradations(), "raw"); s.Info().Kind != Native || d == nil || !strings.Contains(d.Cause.Error(), "reorder_hdr") {
		t.Errorf("kind %v, %v", s.Info().Kind, d)
	}
}

// A raw socket does not hear the VLANs of its interface.
func TestRawHearsNoVLAN(t *testing.T) {
	t.Parallel()
	l := newLab(t, 2)
	inVLAN := [2]*Socket{openAbove(t, &l.Hosts[0], vlan, Native), openAbove(t, &l.Hosts[1], vlan, Native)}
	a, b := openAt(t, &l.Hosts[0], rawConfig(Raw)), openAt(t, &l.Hosts[1], rawConfig(Raw))
	mustBeRaw(t, b)
	meet(t, a, b)
	meet(t, inVLAN[:]...)
	after := run(1, 100, 0)
	mustSend(t, a, batchOf(everyone, after...))
	expectFrom(t, b, a.Local(), after, 0, 1)
}

// openAbove makes the interface up0 on a host, with commands of ip between bars, and opens a
// socket on it.
func openAbove(t *testing.T, h *lab.Host, commands string, k Kind) *Socket {
	t.Helper()
	mustIP(t, h, strings.Split(commands, "|")...)
	a := h.IPv4.As4()
	a[1]++ // another network than that of eth0
	mustIP(t, h, "addr add "+netip.AddrFrom4(a).String()+"/24 dev up0", "link set up0 up")
	c := rawConfig(k)
	c.Interface = "up0"
	return openAt(t, h, c)
}

// mustIP runs commands of ip on a host. It skips the test if the kernel does not have the
// type of an interface.
func mustIP(t *testing.T, h *lab.Host, commands ...string) {
	t.Helper()
	for _, c := range commands {
		out, err := exec.Command("ip", strings.Fields("-n "+h.Namespace+" "+c)...).CombinedOutput()
		switch {
		case strings.Contains(string(out), "Unknown device type"):
			t.Skipf("this kernel does not have it: ip %s", c)
		case err != nil:
			t.Fatalf("ip %s: %v: %s", c, err, out)
		}
	}
}
