package bench

import (
	"context"
	"fmt"
	"net/netip"
	"slices"

	"stampede/internal/diagnose/fabric"
)

// connectSome is connect for a test of the network, which continues without the machines that cannot
// take part.
func (o *Options) connectSome(ctx context.Context, count int) (present []*machine, absent []fabric.Host, err error) {
	all, failures, err := o.dial(ctx, count)
	if err != nil {
		return nil, nil, err
	}
	for i, m := range all {
		if failures[i] == nil {
			present = append(present, m)
		}
	}
	network := o.Machines.network
	if !network.IsValid() && len(present) > 0 && sharedNetworks(present, o.Base.IP) == nil {
		network = networkOfMost(present, o.Base.IP)
	}
	var unused []*machine
	for i, m := range all {
		if failures[i] == nil && network.IsValid() && m.addressIn(network) < 0 {
			failures[i] = m.noAddressIn(network)
		}
		if failures[i] != nil {
			absent, unused = append(absent, fabric.Host{Name: o.Machines.names[i], Absent: failures[i]}), append(unused, m)
		}
	}
	disconnect(unused)
	if present = slices.DeleteFunc(present, func(m *machine) bool { return slices.Contains(unused, m) }); len(present) < 2 {
		err = fabric.TooFew(absent)
	} else {
		err = choose(present, o.Base.IP, network)
	}
	for _, m := range present {
		if err == nil && !m.address[o.Base.IP].IsValid() {
			err = fmt.Errorf("%s has no address of IPv%d on %s: choose the other version with --ip", m.Name, o.Base.IP, m.device)
		}
	}
	if err != nil {
		disconnect(present)
		return nil, nil, err
	}
	return present, absent, nil
}

// networkOfMost returns the only network in which more than half of the machines have an address of
// their own, or none.
func networkOfMost(all []*machine, ip int) netip.Prefix {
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
