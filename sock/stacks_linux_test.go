package sock

import (
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"stampede/internal/kernel/netif"
	"stampede/internal/lab"
	"stampede/internal/testkit/testenv"
)

// The tests in this file count packets, because Info shows GSO and GRO as on whether or not the devices use them.
// They skip what the kernel lacks. Package internal/suites/machines runs them on kernels that have everything.

// newCabledLab returns two hosts whose datagrams travel one by one, as on a cable, and whose NICs can merge them again.
func newCabledLab(t *testing.T) *lab.Lab {
	testenv.NeedCommand(t, "ethtool")
	l := newLab(t, 2)
	must(t, l.CutTrains(t.Context()))
	must(t, l.RejoinTrains(t.Context()))
	return l
}

// addAddresses starts the interface up0 of the host with the given number.
func addAddresses(t *testing.T, h *lab.Host, number int) {
	t.Helper()
	mustIP(t, h, fmt.Sprintf("addr add 10.99.0.%d/24 dev up0\naddr add fd99::%[1]d/64 dev up0 nodad\nlink set up0 up", number))
}

const countedDatagrams = 40

// countPackets sends countedDatagrams in one batch, and returns the number of packets in which they left and arrived.
func countPackets(t *testing.T, from, to *Socket, address netip.AddrPort) (sent, received uint64) {
	t.Helper()
	sent = from.Stats().SentPackets
	received = to.Stats().ReceivedPackets
	mustSend(t, from, batchOf(address, run(countedDatagrams, 1000, 0)...))
	collect(t, to, countedDatagrams)
	return from.Stats().SentPackets - sent, to.Stats().ReceivedPackets - received
}

// wantBatched fails unless datagrams leave and arrive in far fewer packets.
func wantBatched(t *testing.T, from, to *Socket, address netip.AddrPort) {
	t.Helper()
	sent, received := countPackets(t, from, to, address)
	t.Logf("%d datagrams left in %d packets, and arrived in %d", countedDatagrams, sent, received)
	if max(sent, received) > countedDatagrams/4 {
		t.Error("they were not batched")
	}
}

// awaitUnicast returns when ARP or NDP has found the receiver, and nothing is on its way any more.
func awaitUnicast(t *testing.T, from, to *Socket) {
	t.Helper()
	mustSend(t, from, batchOf(to.Local(), run(1, 100, 0)...))
	collect(t, to, 1)
}

func TestBatchesSurviveDeviceStacks(t *testing.T) {
	t.Parallel()
	for _, stack := range []struct{ name, commands string }{
		{"NIC", "link set eth0 down|link set eth0 name up0|addr flush dev up0"},
		{"bridge", "link add up0 type bridge mcast_snooping 0|" + slave},
		{"bond", "link add up0 type bond mode active-backup|" + slave},
		{"VLAN", vlan},
		{"VLAN on a bond", vlanOnBond},
	} {
		t.Run(stack.name, func(t *testing.T) {
			t.Parallel()
			l := newCabledLab(t)
			for i := range l.Hosts {
				mustIP(t, &l.Hosts[i], strings.Split(stack.commands, "|")...)
				addAddresses(t, &l.Hosts[i], i+1)
			}
			for _, c := range []struct{ name, group, bind string }{
				{"IPv4", "239.255.77.1:7400", "10.99.0.%d:0"},
				{"IPv6", "[ff15::1]:7400", "[fd99::%d]:0"},
				{"link-local IPv6", "[ff12::1]:7400", "[fd99::%d]:0"},
			} {
				t.Run(c.name, func(t *testing.T) {
					var s [2]*Socket
					for i := range s {
						config := Config{Group: netip.MustParseAddrPort(c.group), Bind: netip.MustParseAddrPort(fmt.Sprintf(c.bind, i+1))}
						withoutNetRaw(t, &l.Hosts[i], func() { s[i] = mustOpen(t, config) })
					}
					meet(t, s[0], s[1])
					wantBatched(t, s[0], s[1], everyone)
					awaitUnicast(t, s[0], s[1])
					wantBatched(t, s[0], s[1], s[1].Local())
					if decoy := s[1].impl.(*nativeSocket).decoy; decoy >= 0 {
						if _, err := unix.Read(decoy, make([]byte, 1)); err != unix.EAGAIN {
							t.Errorf("the decoy has received something: %v", err)
						}
					}
				})
			}
		})
	}
}

// The manual and stampede check give this advice.
func TestContainerNeedsGROForwardingAtItsHost(t *testing.T) {
	t.Parallel()
	for name, commands := range map[string]string{
		"veth": "link add br0 up type bridge mcast_snooping 0|link set eth0 master br0|" +
			"link add guest up master br0 type veth peer name up0 netns %s",
		"macvlan": "link add link eth0 name up0 netns %s type macvlan",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			l := newCabledLab(t)
			host, container := &l.Hosts[1], &newLab(t, 1).Hosts[0]
			mustIP(t, host, strings.Split(fmt.Sprintf(commands, container.Namespace), "|")...)
			addAddresses(t, container, 2)
			mustIP(t, &l.Hosts[0], "addr add 10.99.0.1/24 dev eth0")
			from := openAt(t, &l.Hosts[0], Config{Group: rawGroup, Bind: netip.MustParseAddrPort("10.99.0.1:0")})
			to := openAt(t, container, Config{Group: rawGroup, Bind: netip.MustParseAddrPort("10.99.0.2:0")})
			meet(t, from, to)
			if _, received := countPackets(t, from, to, everyone); received != countedDatagrams {
				t.Errorf("without the offload, %d datagrams arrived in %d packets", countedDatagrams, received)
			}
			testenv.Output(t, host.Command(t.Context(), "ethtool", "-K", lab.Interface, "rx-udp-gro-forwarding", "on"))
			wantBatched(t, from, to, everyone)
		})
	}
}

// protectUnicast makes IPsec in transport mode encrypt the UDP datagrams from one host to another.
func protectUnicast(t *testing.T, from, to *lab.Host) {
	t.Helper()
	way := fmt.Sprintf("src %v dst %v", from.IPv4, to.IPv4)
	state := "xfrm state add " + way + " proto esp spi 256 aead rfc4106(gcm(aes)) 0x" + strings.Repeat("01", 20) + " 128"
	for _, h := range []*lab.Host{from, to} {
		if out, err := h.Command(t.Context(), "ip", strings.Fields(state)...).CombinedOutput(); err != nil {
			t.Skipf("this kernel has no ESP: %s", out)
		}
	}
	mustIP(t, from, "xfrm policy add "+way+" proto 17 dir out tmpl proto esp")
	mustIP(t, to, "xfrm policy add "+way+" proto 17 dir in tmpl proto esp")
}

func TestGroupKeepsBatchesBesideIPsec(t *testing.T) {
	t.Parallel()
	l := newCabledLab(t)
	protectUnicast(t, &l.Hosts[0], &l.Hosts[1])
	from, to := openAt(t, &l.Hosts[0], rawConfig(Native)), openAt(t, &l.Hosts[1], rawConfig(Native))
	meet(t, from, to)
	awaitUnicast(t, from, to)
	for range maxRefusals {
		sent, received := countPackets(t, from, to, to.Local())
		t.Logf("by IPsec, %d datagrams left in %d packets, and arrived in %d", countedDatagrams, sent, received)
	}
	wantBatched(t, from, to, everyone)
}

func TestSizeThatFitsIPsecIsReported(t *testing.T) {
	t.Parallel()
	l := newLab(t, 2)
	protectUnicast(t, &l.Hosts[0], &l.Hosts[1])
	from, to := openAt(t, &l.Hosts[0], rawConfig(Native)), openAt(t, &l.Hosts[1], rawConfig(Native))
	mustSend(t, from, batchOf(to.Local(), run(1, from.Info().DatagramBytes, 0)...))
	var narrow *netif.NarrowPathError
	if d := find(from.Degradations(), "path mtu"); d == nil || !errors.As(d.Cause, &narrow) || from.Stats().DroppedTooBig != 1 {
		t.Fatalf("the degradation is %v; %+v", d, from.Stats())
	}
	transfer(t, from, to, run(1, narrow.MTU-headersIPv4, 0))
}
