package sock

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"stampede/internal/testkit/testenv"
)

// A filter at the sender's card lets only packets with the right code point and priority pass.
func TestEveryKindOfSocketMarksItsDatagrams(t *testing.T) {
	testenv.NotShort(t)
	testenv.NeedCommand(t, "nft")
	t.Parallel()
	l := newLab(t, 2)
	nft := l.Hosts[0].Command(t.Context(), "nft", "-f", "-")
	nft.Stdin = strings.NewReader(`table netdev marks {
		chain out {
			type filter hook egress device eth0 priority 0
			ip dscp ef meta priority 0:6 accept
			ip6 dscp ef meta priority 0:6 accept
			ip dscp af12 meta priority none accept
			meta l4proto udp drop
		}
	}`)
	if out, err := nft.CombinedOutput(); err != nil {
		testenv.Skip(t, "needs the egress hook of Linux 5.16: "+string(out))
	}
	for _, c := range []struct {
		kind  Kind
		ip    int
		group netip.AddrPort
		dscp  int
	}{
		{kind: Native, ip: 4, dscp: 46},
		{kind: Native, ip: 4, dscp: 12},
		{kind: Native, ip: 6, dscp: 46},
		{kind: Portable, ip: 4, dscp: 46},
		{kind: Portable, ip: 6, dscp: 46},
		{kind: Raw, ip: 4, dscp: 46, group: rawGroup},
		{kind: Ring, ip: 4, dscp: 46},
	} {
		t.Run(fmt.Sprintf("%v IPv%d %d", c.kind, c.ip, c.dscp), func(t *testing.T) {
			at := func(host int) netip.AddrPort { return netip.AddrPortFrom(l.Hosts[host-1].Links[0].Addr(c.ip), 0) }
			to := openAt(t, &l.Hosts[1], Config{Bind: at(2), Group: c.group})
			config := Config{Kind: c.kind, Bind: at(1), Group: c.group, DSCP: c.dscp}
			if c.kind == Ring {
				from, made := ringAt(t, &l.Hosts[0], config)
				transferUntilFramed(t, from, made, to)
				return
			}
			from := openAt(t, &l.Hosts[0], config)
			from.SetPeers([]netip.AddrPort{to.Local()})
			send := func() {
				datagrams := run(3, 1000, 100)
				mustSend(t, from, batchOf(netip.AddrPort{}, datagrams...))
				same(t, collect(t, to, len(datagrams)), from.Local(), datagrams)
			}
			if send(); from.Info().Kind != c.kind {
				t.Fatal(from.Degradations())
			}
			if c.kind == Native { // as when absent hosts have filled the send buffer
				udp := from.impl.(*nativeSocket).sender.udp
				fd, err := udp.outlets.replace(udp.fd, udp.fd)
				must(t, err)
				udp.fd = fd
				send()
			}
		})
	}
}
