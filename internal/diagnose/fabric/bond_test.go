package fabric

import (
	"slices"
	"testing"
)

// nicOfFlow follows bond_xmit_hash of Linux, on a little-endian host.
func nicOfFlow(source, destination uint16, addresses uint32, nics int) int {
	swap := func(port uint16) uint32 { return uint32(port>>8 | port<<8) }
	hash := (swap(source) | swap(destination)<<16) ^ addresses
	hash ^= hash >> 16
	hash ^= hash >> 8
	return int(hash>>1) % nics
}

func TestFloodUsesAllNICsOfABondAndAllLanesOfTheReceiver(t *testing.T) {
	for first := uint16(7300); first < 7600; first++ {
		for _, c := range []struct{ flows, nics int }{{4, 2}, {8, 2}, {8, 4}, {16, 4}, {MaxLanes, 4}} {
			ports := slices.Delete(candidates(first), 1, 2)[:c.flows] // Multicast has the second port.
			p := &pass{crew: &crew{members: []*member{{}, {}}}, bytes: 1472, result: newResult(make([]HostResult, 2))}
			p.result.Flows = c.flows
			p.result.Ports.UDP = ports
			p.result.add(UnicastSingle, 0, 1, Link{Sent: 1, Received: 1})
			p.result.add(UnicastShort, 1, 0, Link{Sent: 1, Received: 1})
			onNIC, toLane := make([]int, c.nics), make([]int, c.flows)
			for _, f := range p.flood(UnicastAlone, 0, 1, aloneTime) {
				onNIC[nicOfFlow(ports[f.Lane], ports[f.ToLane], uint32(first)*2654435761, c.nics)]++
				toLane[f.ToLane]++
			}
			if slices.Min(onNIC) < c.flows/c.nics/2 || slices.Min(toLane) != 1 {
				t.Errorf("%d flows from port %d: the NICs have %v, and the lanes %v", c.flows, first, onNIC, toLane)
			}
		}
	}
}
