package member

import (
	"cmp"
	"net/netip"
	"slices"

	"stampede/order"
	"stampede/wire"
)

// attempt is the state of an attempt to form a configuration.
type attempt struct {
	proposal
	progress int64 // when the attempt last made progress
	next     int64 // when to repeat the last datagram
	fetched  int64 // when the last datagram of the old configuration was fetched

	// In Commit:
	salt      [wire.SaltBytes]byte
	profile   []byte       // this processor's profile; see Source.Profile
	own       wire.Summary // the answer of this processor
	answer    [][]byte     // this processor's answer, encoded in parts
	published partSet      // the State, as the representative sends it
	collected collected

	// In Recovery, from the result:
	salts      []wire.Salt          // salt of each member, for the keys of the new configuration
	told       []wire.SummaryMember // what each member has reported about itself, in the order of members
	old        []wire.ConfigID      // old configuration of each member, in the order of members
	profiles   []*profile           // profile of each member, in the order of members
	goTogether []wire.ProcessorID   // members that come from this processor's old configuration
	meets      bool                 // some member comes from another configuration, and this processor's profile is still to be sent
	union      *order.Union         // datagrams of the old configuration that the members in goTogether hold together
	reported   []wire.ProcessorID   // obligations that the members in goTogether have reported; see sayHold
	saidHold   bool                 // this processor holds the union, and reports that with Hold
	digest     uint64               // digest of the union; valid once saidHold is set
}

// proposal is the configuration to be formed.
type proposal struct {
	id                    wire.ConfigID
	tag                   uint64
	leads                 bool           // this processor is the representative
	representativeAddress netip.AddrPort // address of the representative; unset if this processor leads
	version               uint8          // highest version of the format that all members understand; see version.go
	datagramBytes         uint16
	maxMessage            uint32
	members               []wire.ProposedMember // proposed members, ascending by id
}

// collected is what the representative has heard from the members, in their order.
type collected struct {
	proposals int // number of times that the representative has sent the proposal
	answers   []partSet
	toldHold  []bool   // whether each member has sent Hold
	digests   []uint64 // digest of the union in each member's latest Hold
}

// usesSummaries reports whether all members understand summaries.
func (p *proposal) usesSummaries() bool { return p.version >= withSummaries }

// isLarge reports whether the attempt has so many members that they must send less (pace.go).
func (p *proposal) isLarge() bool { return len(p.members) > smallCluster }

// has reports whether a processor takes part in the attempt.
func (a *attempt) has(id wire.ProcessorID) bool { return a.index(id) >= 0 }

// index returns the index of a member, -1 if it takes no part.
func (a *attempt) index(id wire.ProcessorID) int {
	i, ok := slices.BinarySearchFunc(a.members, id, func(pm wire.ProposedMember, id wire.ProcessorID) int { return cmp.Compare(pm.ID, id) })
	if !ok {
		return -1
	}
	return i
}

// incarnation returns the incarnation of a member, 0 if it takes no part.
func (a *attempt) incarnation(id wire.ProcessorID) uint64 {
	if i := a.index(id); i >= 0 {
		return a.members[i].Incarnation
	}
	return 0
}
