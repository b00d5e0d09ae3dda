package sock

import (
	"fmt"
	"net/netip"
	"os"
	"strings"
	"testing"
	"time"

	"stampede/internal/testkit/testenv"
)

// The second host is a router, whose other link has an MTU of 1280.
func TestNarrowPathIsReportedOnce(t *testing.T) {
	testenv.NotShort(t)
	t.Parallel()
	l := newLab(t, 2)
	sender, router := &l.Hosts[0], &l.Hosts[1]
	mustIP(t, sender, `address add 10.7.0.1/24 dev eth0
		address add fd07::1/64 dev eth0 nodad
		route add 10.8.0.0/24 via 10.7.0.2
		route add fd08::/64 via fd07::2`)
	mustIP(t, router, `address add 10.7.0.2/24 dev eth0
		address add fd07::2/64 dev eth0 nodad
		link add narrow up mtu 1280 type veth peer name end
		link set end up
		route add 10.8.0.0/24 dev narrow
		route add fd08::/64 dev narrow`)
	for _, version := range []string{"ipv4", "ipv6"} {
		var err error
		must(t, router.Enter(func() { err = os.WriteFile("/proc/sys/net/"+version+"/conf/all/forwarding", []byte("1"), 0) }))
		must(t, err)
	}
	for _, c := range []struct {
		to     string
		config Config
		fits   int
	}{
		{"10.8.0.1:9", Config{}, 1252},
		{"10.8.0.2:9", Config{Kind: Portable}, 1252},
		{"10.8.0.3:9", Config{Kind: Ring}, 1252},
		{"10.8.0.4:9", Config{AwaitAddress: true}, 1252}, // a socket with links
		{"[fd08::1]:9", Config{}, 1232},
	} {
		t.Run(c.to, func(t *testing.T) {
			c.config.Peers = []netip.AddrPort{netip.MustParseAddrPort(c.to)}
			s := openAt(t, sender, c.config)
			send := func(s *Socket, bytes int) *Degradation {
				mustSend(t, s, batchOf(netip.AddrPort{}, run(1, bytes, bytes)...))
				time.Sleep(pathCheckInterval + intervalPerPath)
				return find(s.Degradations(), "path mtu")
			}
			var d *Degradation
			for end := time.Now().Add(testPatience); d == nil && time.Now().Before(end); {
				d = send(s, c.fits+1)
			}
			if d == nil || !strings.Contains(d.String(), c.to) || !strings.Contains(d.String(), fmt.Sprint("most ", c.fits)) {
				t.Fatalf("got %v, want the address and %d bytes", d, c.fits)
			}
			if d := send(s, c.fits+1); d != nil {
				t.Errorf("a second report: %v", d)
			}
			if d := send(openAt(t, sender, c.config), c.fits); d != nil {
				t.Errorf("for a datagram that fits: %v", d)
			}
		})
	}
}
