package sock

import (
	"fmt"
	"net"
	"net/netip"
	"strings"
	"testing"

	"stampede/internal/testkit/testenv"
)

func TestAddressesMayComeFromPackageNet(t *testing.T) {
	testenv.Namespace(t, "ip link set lo up", "ip link add near type veth peer name far", "ip link set near up", "ip link set far up",
		"ip address add 10.77.0.1/24 dev near", "ip address add 10.88.0.1/24 dev far", "ip route add default dev far")
	at := func(text string) netip.AddrPort {
		a, err := net.ResolveUDPAddr("udp", text)
		must(t, err)
		return a.AddrPort()
	}
	peers := []netip.AddrPort{at("10.77.0.2:1")}
	for want, c := range map[string]Config{
		"10.88.0.1:5501":                 {Bind: at(":5501")},
		"10.77.0.1:5502":                 {Bind: at(":5502"), Peers: peers},
		"10.77.0.1:5503":                 {Bind: at("0.0.0.0:5503"), Peers: peers},
		"10.88.0.1:5504":                 {Bind: at("10.77.0.1:5504"), Group: at("239.1.1.1:5500"), Links: []Link{{Bind: at(":5504"), Interface: "far"}}},
		"10.77.0.1:5505":                 {Bind: at("10.77.0.1:5505"), Group: at(":5500")},
		"Peers[0]: it has only the port": {Peers: []netip.AddrPort{at(":5501")}},
	} {
		s, err := Open(c)
		got := fmt.Sprint(err)
		if err == nil {
			got = s.Links()[len(c.Links)].Local.String()
			s.Close()
		}
		if !strings.Contains(got, want) {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}
