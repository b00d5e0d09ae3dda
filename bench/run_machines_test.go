package bench

import (
	"bytes"
	"net/netip"
	"testing"

	"stampede/internal/remote/fleet"
	"stampede/internal/remote/hosts"
)

func TestRunsWithoutAddressAreLeftOut(t *testing.T) {
	var table bytes.Buffer
	b := newTestBench(nil)
	b.Table, b.machines = &table, []*fleet.Machine{
		{Address: map[int]netip.Addr{4: netip.MustParseAddr("10.1.0.1"), 6: netip.MustParseAddr("fd00::1")}},
		{Address: map[int]netip.Addr{4: netip.MustParseAddr("10.1.0.2")}, Machine: &hosts.Machine{Name: "node2"}, Interface: "eth0"},
	}
	if runs := b.withAddresses([]Scenario{{IP: 6}, {IP: 4}, {IP: 6}}); len(runs) != 1 || runs[0].IP != 4 ||
		table.String() != "ip 6 is left out: node2 has no such address on its interface eth0\n" {
		t.Errorf("%+v, %s", runs, &table)
	}
}
