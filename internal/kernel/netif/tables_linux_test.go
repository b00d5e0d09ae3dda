package netif

import (
	"encoding/binary"
	"net/netip"
	"slices"
	"testing"

	"golang.org/x/sys/unix"
)

var gateway, destination = netip.MustParseAddr("10.0.0.1"), netip.MustParseAddr("10.9.0.1")

func route(kind byte, attributes ...[]byte) []byte {
	head := make([]byte, unix.SizeofRtMsg)
	head[7] = kind
	return slices.Concat(append([][]byte{head, Attribute(unix.RTA_OIF, Number(3))}, attributes...)...)
}

func TestParseRoute(t *testing.T) {
	gateway6 := netip.MustParseAddr("fe80::1")
	via := append(binary.NativeEndian.AppendUint16(nil, unix.AF_INET6), gateway6.AsSlice()...)
	for name, c := range map[string]struct {
		message []byte
		want    Hop
	}{
		"on the link":        {route(unix.RTN_UNICAST), Hop{3, destination}},
		"a gateway":          {route(unix.RTN_UNICAST, Attribute(unix.RTA_GATEWAY, gateway.AsSlice())), Hop{3, gateway}},
		"a gateway of IPv6":  {route(unix.RTN_UNICAST, Attribute(unix.RTA_VIA, via)), Hop{3, gateway6}},
		"this host":          {route(unix.RTN_LOCAL), Hop{}},
		"with encapsulation": {route(unix.RTN_UNICAST, Attribute(unix.RTA_ENCAP, Number(1))), Hop{}},
	} {
		if hop := parseRoute(c.message, destination); hop != c.want {
			t.Errorf("%s: %v, want %v", name, hop, c.want)
		}
	}
}

func FuzzTables(f *testing.F) {
	f.Add(route(unix.RTN_UNICAST, Attribute(unix.RTA_GATEWAY, gateway.AsSlice())))
	f.Add(slices.Concat([]byte{unix.AF_INET, 0, 0, 0}, Number(3), Number(unix.NUD_FAILED),
		Attribute(unix.NDA_DST, gateway.AsSlice()), Attribute(unix.NDA_LLADDR, make([]byte, 6))))
	f.Fuzz(func(t *testing.T, message []byte) {
		parseRoute(message, destination)
		if hop, n, ok := parseNeighbour(message); ok && (!hop.Addr.IsValid() || n.Ethernet && !n.Resolved()) {
			t.Errorf("%v: %+v", hop, n)
		}
	})
}
