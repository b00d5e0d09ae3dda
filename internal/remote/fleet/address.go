package fleet

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"
)

// choose gives each machine its addresses: one in the network that is asked for, or in the only
// network in which all have one, and one of the other version of IP on the same interface.
func choose(all []*Machine, ip int, network netip.Prefix) error {
	for i, m := range all {
		for _, other := range all[:i] {
			if len(m.about.Addresses) > 0 && slices.Equal(m.about.Addresses, other.about.Addresses) {
				return fmt.Errorf("%s and %s are the same machine: both have %s", other.Name, m.Name, m.addresses())
			}
		}
	}
	if !network.IsValid() {
		shared := sharedNetworks(all, ip)
		if len(shared) != 1 {
			return ambiguous(all, ip, shared)
		}
		network = shared[0]
	}
	owner := map[netip.Addr]*Machine{}
	for _, m := range all {
		n := m.addressIn(network)
		if n < 0 {
			return m.noAddressIn(network)
		}
		own := m.about.Addresses[n].Prefix.Addr()
		if other := owner[own]; other != nil {
			return fmt.Errorf("%s and %s have the same address in %v, %v", other.Name, m.Name, network, own)
		}
		owner[own] = m
		m.Interface = m.about.Addresses[n].Interface
		for _, a := range m.about.Addresses {
			if version := versionOf(a.Prefix.Addr()); a.Interface == m.Interface && !m.Address[version].IsValid() {
				m.Address[version] = a.Prefix.Addr()
			}
		}
		m.Address[versionOf(own)] = own
	}
	return nil
}

// addressIn returns the index of the machine's first address in a network, or -1.
func (m *Machine) addressIn(network netip.Prefix) int {
	return slices.IndexFunc(m.about.Addresses, func(a interfaceAddress) bool { return network.Contains(a.Prefix.Addr()) })
}

func (m *Machine) noAddressIn(network netip.Prefix) error {
	return fmt.Errorf("%s has no address in %v; it has %s", m.Name, network, m.addresses())
}

func versionOf(a netip.Addr) int {
	if a.Is4() {
		return 4
	}
	return 6
}

func (m *Machine) addresses() string {
	var words []string
	for _, a := range m.about.Addresses {
		words = append(words, fmt.Sprintf("%v (%s)", a.Prefix, a.Interface))
	}
	return cmp.Or(strings.Join(words, ", "), "none")
}

// sharedNetworks returns the networks in which each machine has an address of its own. A bridge for
// containers has the same address on every machine.
func sharedNetworks(all []*Machine, ip int) (shared []netip.Prefix) {
	for _, a := range all[0].about.Addresses {
		network, used := a.Prefix.Masked(), map[netip.Addr]bool{}
		for _, m := range all {
			for _, b := range m.about.Addresses {
				if own := b.Prefix.Addr(); b.Prefix.Masked() == network && !used[own] {
					used[own] = true
					break
				}
			}
		}
		if versionOf(a.Prefix.Addr()) == ip && len(used) == len(all) && !slices.Contains(shared, network) {
			shared = append(shared, network)
		}
	}
	return shared
}

func ambiguous(all []*Machine, ip int, shared []netip.Prefix) error {
	if len(shared) > 0 {
		return fmt.Errorf("the machines share %d networks, %v: choose one with --network", len(shared), shared)
	}
	var lines []string
	for _, m := range all[:min(len(all), 4)] {
		lines = append(lines, m.Name+" has "+m.addresses())
	}
	return fmt.Errorf("the machines share no network of IPv%d: name one that contains an address of each, such as --network 10.0.0.0/8 (%s)", ip, strings.Join(lines, "; "))
}

// networkOfMost returns the only network in which more than half of the machines have an address of
// their own, or none.
func networkOfMost(all []*Machine, ip int) netip.Prefix {
	owners := map[netip.Prefix]map[netip.Addr]bool{}
	var found []netip.Prefix
	for _, m := range all {
		for _, a := range m.about.Addresses {
			network := a.Prefix.Masked()
			if owners[network] == nil {
				owners[network] = map[netip.Addr]bool{}
			}
			owners[network][a.Prefix.Addr()] = true
			if 2*len(owners[network]) > max(len(all), 2) && versionOf(network.Addr()) == ip && !slices.Contains(found, network) {
				found = append(found, network)
			}
		}
	}
	if len(found) != 1 {
		return netip.Prefix{}
	}
	return found[0]
}
