package netif

import (
	"fmt"
	"net"
	"net/netip"
	"reflect"
	"testing"

	"stampede/internal/testkit/testenv"
)

func TestInterfacesAreThoseOfPackageNet(t *testing.T) {
	testenv.Namespace(t, "ip link add va up mtu 1400 type veth peer name vb",
		"ip address add 10.9.0.1/24 dev va", "ip address add 10.9.0.1 peer 10.9.1.2 dev vb",
		"ip address add 10.9.2.1/24 dev vb label vb:1", "ip address add fd09::1/64 dev vb", "ip address add fe80::1/64 dev va")
	all, err := net.Interfaces()
	testenv.Must(t, err)
	for _, want := range all {
		byName, _ := ByName(want.Name)
		byIndex, _ := ByIndex(want.Index)
		if !reflect.DeepEqual(byName, &want) || !reflect.DeepEqual(byIndex, &want) {
			t.Errorf("got %+v and %+v, want %+v", byName, byIndex, want)
		}
		own, _ := Addresses(&want)
		if addresses, _ := want.Addrs(); fmt.Sprint(own) != fmt.Sprint(addresses) {
			t.Errorf("%s has %v, want %v", want.Name, own, addresses)
		}
	}
	for _, name := range []string{"", "vc", "va:1", "va\x00b", "a name that is much too long"} {
		if ifi, err := ByName(name); err == nil {
			t.Errorf("%q is %+v", name, ifi)
		}
	}
	for a, want := range map[string]int{"10.9.0.1": 2, "10.9.1.2": 0, "10.9.2.1": 1, "fd09::1": 1, "fe80::1%va": 1} {
		if got, err := Candidates(netip.MustParseAddr(a)); err != nil || len(got) != 1+want {
			t.Errorf("%s: got %v, %v; want loopback and %d more", a, got, err, want)
		}
	}
}

func FuzzParseAddress(f *testing.F) {
	f.Add([]byte{2, 24, 0, 0, 1, 0, 0, 0, 8, 0, 2, 0, 10, 0, 0, 1})
	f.Fuzz(func(t *testing.T, b []byte) {
		if a := parseAddress(b); a.IsValid() && len(b) < 16 {
			t.Errorf("%d bytes give %v", len(b), a)
		}
	})
}

// A bridge stands in for a VRF, which many kernels lack.
func TestOnlyAnExistingIndependentInterfaceLacksAMaster(t *testing.T) {
	testenv.Namespace(t, "ip link add top type bridge", "ip link add va master top type veth peer name vb")
	for name, want := range map[string]bool{"top": true, "va": false, "vb": true} {
		ifi, err := ByName(name)
		testenv.Must(t, err)
		if got := LacksMaster(ifi.Index); got != want {
			t.Errorf("%s: %v, want %v", name, got, want)
		}
	}
	if LacksMaster(9999) {
		t.Error("an unknown interface lacks a master")
	}
}
