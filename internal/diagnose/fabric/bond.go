package fabric

import (
	"cmp"
	"slices"
)

// pairLanes returns, for each lane of a flood, the lane of the other host to which it sends. ports has the UDP port of
// each lane. Each lane receives one flow, so that all cores of the receiver take part.
//
// The flows should use all NICs of a bond. Linux chooses the NIC by the XOR of both UDP ports, so all flows between
// equal ports would share one. Each flow therefore gets the destination whose NIC has the fewest flows so far, in
// bonds of two and of four NICs. Two flows cannot be spread, because swapping the ports leaves the XOR as it is.
func pairLanes(ports []uint16) (destinations []int) {
	var free []int
	for lane := range ports {
		free = append(free, lane)
	}
	var flowsOfTwo [2]int  // flows on each NIC of a bond of two
	var flowsOfFour [4]int // the same for a bond of four
	for _, source := range ports {
		rivals := func(lane int) int {
			hash := bondHash(source, ports[lane])
			return flowsOfTwo[hash%2] + flowsOfFour[hash%4]
		}
		best := slices.MinFunc(free, func(a, b int) int { return cmp.Compare(rivals(a), rivals(b)) })
		hash := bondHash(source, ports[best])
		flowsOfTwo[hash%2]++
		flowsOfFour[hash%4]++
		free = slices.DeleteFunc(free, func(lane int) bool { return lane == best })
		destinations = append(destinations, best)
	}
	return destinations
}

// bondHash returns the low bits of the hash of xmit_hash_policy layer3+4: the XOR of all bytes, without its lowest bit.
// It leaves out the addresses, which are the same for all flows between two hosts.
func bondHash(source, destination uint16) uint8 {
	both := source ^ destination
	return uint8(both^both>>8) >> 1
}
