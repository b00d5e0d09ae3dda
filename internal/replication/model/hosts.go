package model

import (
	"math/bits"
	"strings"
)

// MaxHosts is the greatest number of hosts. Each runs one replica.
const MaxHosts = 5

// A Host is a number from 0. It prints as a letter, to differ from epochs and indexes.
type Host uint8

func (h Host) String() string { return string(rune('a' + h)) }

// Hosts is a set with one bit for each host.
type Hosts uint8

// FirstHosts returns the set of the first n hosts.
func FirstHosts(n int) Hosts { return 1<<n - 1 }

// Has reports whether h is in s.
func (s Hosts) Has(h Host) bool { return s>>h&1 != 0 }

// With returns s and h.
func (s Hosts) With(h Host) Hosts { return s | 1<<h }

// Without returns s except for h.
func (s Hosts) Without(h Host) Hosts { return s &^ (1 << h) }

// Len returns the number of hosts in s.
func (s Hosts) Len() int { return bits.OnesCount8(uint8(s)) }

// MajorityOf reports whether s has more than half of the voters.
func (s Hosts) MajorityOf(voters Hosts) bool { return 2*(s&voters).Len() > voters.Len() }

// All yields the hosts in ascending order.
func (s Hosts) All(yield func(Host) bool) {
	for s != 0 && yield(Host(bits.TrailingZeros8(uint8(s)))) {
		s &= s - 1
	}
}

// Subsets yields all subsets but the empty one, each before those that contain it.
func (s Hosts) Subsets(yield func(Hosts) bool) {
	for subset := Hosts(1); subset <= s; subset++ {
		if subset&^s == 0 && !yield(subset) {
			return
		}
	}
}

func (s Hosts) String() string {
	var names []string
	for h := range s.All {
		names = append(names, h.String())
	}
	return "{" + strings.Join(names, ",") + "}"
}
