package fabric

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// noLink looks for cards without a link.
func (j *judge) noLink() {
	for i, h := range j.Hosts {
		if h.NoLink {
			j.add("link", []int{i}, fmt.Sprintf("%s has no link on %s", h.Name, h.Interface), "look at its cable and port")
			j.explain(touches(i))
		}
	}
}

const useOneMTU = "give all hosts the same MTU"

// mtu looks for hosts whose MTU is not that of most, and reports whether datagrams are lost for it.
func (j *judge) mtu() (found bool) {
	with := map[int][]int{} // hosts, by the length of their datagrams
	for i, h := range j.Hosts {
		with[h.Datagram] = append(with[h.Datagram], i)
		for to := range j.Hosts {
			l := j.link(UnicastFull, i, to)
			found = found || h.Datagram > j.Hosts[to].Datagram && l.Sent > 0 && l.Received == 0 && j.link(UnicastSingle, i, to).Received > 0
		}
	}
	lengths := slices.Sorted(maps.Keys(with))
	slices.Reverse(lengths) // of equally many hosts, those with the smaller MTU are named
	usual := slices.MaxFunc(lengths, func(a, b int) int { return len(with[a]) - len(with[b]) })
	for _, length := range lengths {
		if length == usual {
			continue
		}
		hosts := with[length]
		text := fmt.Sprintf("the MTU of %s is %d, and that of %d other hosts %d", list(j.names(hosts)), j.Hosts[hosts[0]].MTU, len(with[usual]), j.Hosts[with[usual][0]].MTU)
		if found {
			j.add("length", hosts, text+", so long datagrams are lost", useOneMTU)
		} else {
			j.note("length", hosts, "%s", text)
		}
	}
	return found
}

// linkSpeed looks for cards that have agreed on a lower speed than most, or than is wanted, and
// returns which hosts have one.
func (j *judge) linkSpeed() (slow []bool) {
	var speeds []float64
	for _, h := range j.Hosts {
		speeds = append(speeds, h.Speed)
	}
	// The speed that a virtual interface claims cannot be compared with that of hardware.
	if slices.ContainsFunc(j.Hosts, func(h HostResult) bool { return h.Physical }) {
		for i, h := range j.Hosts {
			if !h.Physical {
				speeds[i] = 0
			}
		}
	}
	const change = "look at its cable and transceiver, and at the speed that is set for card and port (ethtool)"
	slow = make([]bool, len(j.Hosts))
	usual, others := median(speeds), "most others at"
	if wanted := j.limits.Wanted; wanted > 0 {
		if fastest := slices.Max(speeds); fastest > 0 && fastest < wanted {
			j.add("link", nil, fmt.Sprintf("no link runs at more than %s, and %s are wanted", bits(fastest), bits(wanted)),
				"look at the speed that is set for cards and ports (ethtool), and at the kind of cables")
		} else {
			usual, others = wanted, "not at"
		}
	}
	for i, h := range j.Hosts {
		switch {
		case h.NoLink:
		case speeds[i] > 0 && speeds[i] < usual:
			slow[i] = true
			j.add("link", []int{i}, fmt.Sprintf("%s has a link that runs at %s, %s %s", h.Name, bits(h.Speed), others, bits(usual)), change)
		case h.HalfDuplex && speeds[i] > 0:
			slow[i] = true
			j.add("link", []int{i}, h.Name+" has a link that runs at half duplex", change)
		}
	}
	return slow
}

// leastErrors is the number of damaged packets below which a port is never blamed. Ethernet permits
// one wrong bit in 10¹², which is several each hour on a busy port.
const leastErrors = 10

// cardErrors looks for error counters that have grown beyond their limits during the test.
func (j *judge) cardErrors() {
	for i, h := range j.Hosts {
		if share := float64(h.Errors) / float64(h.Errors+h.Packets); h.Errors >= leastErrors && share > j.limits.Errors/100 {
			j.add("errors", []int{i}, fmt.Sprintf("%s received %d damaged packets", h.Name, h.Errors), "replace its cable or transceiver").share = share
		}
		if n := h.Flaps; n > uint64(j.limits.Flaps) {
			j.add("flaps", []int{i}, fmt.Sprintf("%s lost its link %s", h.Name, times(n)), "look at its cable, transceiver and port")
		} else if n > 0 {
			j.note("flaps", []int{i}, "%s lost its link %s", h.Name, times(n))
		}
		var counters []string
		for _, name := range slices.Sorted(maps.Keys(h.Counters)) {
			if before, after := h.Before[name], h.Counters[name]; after > before && h.watched(name) && !strings.HasSuffix(name, carrierFlaps) {
				counters = append(counters, fmt.Sprintf("%s from %d to %d", name, before, after))
			}
		}
		if counters != nil {
			j.note("errors", []int{i}, "error counters of %s have grown: %s", h.Name, bounded(counters, ", "))
		}
	}
}
