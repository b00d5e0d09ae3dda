package fleet

import (
	"net"
	"net/netip"
	"strings"
	"testing"

	"stampede/internal/remote/hosts"
)

// machinesOf returns machines with the addresses in the texts.
func machinesOf(addresses ...string) (all []*Machine) {
	for i, text := range addresses {
		m := &Machine{Machine: &hosts.Machine{Name: "node" + string(rune('1'+i))}, Address: map[int]netip.Addr{}}
		for word := range strings.FieldsSeq(text) {
			device, prefix, _ := strings.Cut(word, "=")
			m.about.Addresses = append(m.about.Addresses, interfaceAddress{device, netip.MustParsePrefix(prefix)})
		}
		all = append(all, m)
	}
	return all
}

func TestNetworkOfMost(t *testing.T) {
	const docker = " docker0=172.17.0.1/16"
	all := machinesOf("eth0=10.1.0.1/16"+docker, "eth0=10.1.0.2/16"+docker, "eth0=10.9.0.3/16"+docker)
	if most, none := networkOfMost(all, 4), networkOfMost(all[1:], 4); most.String() != "10.1.0.0/16" || none.IsValid() {
		t.Errorf("%v, %v", most, none)
	}
}

func TestNetworkOfMachines(t *testing.T) {
	const docker = " docker0=172.17.0.1/16"
	for _, c := range []struct {
		machines []string
		network  string
		want     string // address and interface of the second machine, or the error
	}{
		{[]string{"eth0=10.1.0.1/16 eth0=fd00::1/64" + docker, "eno1=10.1.0.2/16 eno1=fd00::2/64" + docker}, "", "10.1.0.2 fd00::2 eno1"},
		{[]string{"eth0=10.1.0.1/16 ib0=10.2.0.1/16", "eth0=10.1.0.2/16 ib0=10.2.0.2/16"}, "10.2.0.0/16", "10.2.0.2 invalid IP ib0"},
		{[]string{"eth0=10.1.0.1/24", "eth0=10.1.1.1/24"}, "10.1.0.0/16", "10.1.1.1 invalid IP eth0"},
		{[]string{"eth0=10.1.0.1/16 ib0=10.2.0.1/16", "eth0=10.1.0.2/16 ib0=10.2.0.2/16"}, "", "share 2 networks, [10.1.0.0/16 10.2.0.0/16]: choose one"},
		{[]string{"eth0=10.1.0.1/24", "eth0=10.1.1.1/24"}, "", "share no network of IPv4"},
		{[]string{"eth0=10.1.0.1/16", ""}, "10.1.0.0/16", "node2 has no address in 10.1.0.0/16; it has none"},
		{[]string{"eth0=10.1.0.1/16", "eth0=10.1.0.1/16"}, "", "node1 and node2 are the same machine"},
		{[]string{"eth0=10.1.0.1/16", "eth0=10.1.0.1/16" + docker}, "10.1.0.0/16", "have the same address"},
	} {
		all := machinesOf(c.machines...)
		network, _ := netip.ParsePrefix(c.network)
		got := ""
		if err := choose(all, 4, network); err != nil {
			got = err.Error()
		} else {
			got = all[1].Address[4].String() + " " + all[1].Address[6].String() + " " + all[1].Interface
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("%q in %q: %s, want %s", c.machines, c.network, got, c.want)
		}
	}
}

func TestCardWithoutALinkComesLast(t *testing.T) {
	const connected = net.FlagUp | net.FlagRunning
	got := connectedFirst([]net.Interface{{Name: "a", Flags: net.FlagUp}, {Name: "b", Flags: connected}, {Name: "c", Flags: connected}})
	if order := got[0].Name + got[1].Name + got[2].Name; order != "bca" {
		t.Errorf("the order is %s, want bca", order)
	}
}
