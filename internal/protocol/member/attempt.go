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
	profile   []byte       // of this processor
	own       wire.Summary // the answer of this processor
	answer    [][]byte     // the same, encoded in parts
	published partSet      // the State, as the representative sends it
	collected collected

	// In Recovery, from the result:
	salts      []wire.Salt          // of the members
	told       []wire.SummaryMember // what they have said of themselves
	old        []wire.ConfigID      // their old configurations
	profiles   []*profile           // of all members, in their order
	goTogether []wire.ProcessorID   // the members that come from the same old configuration
	meets      bool                 // there are others
	union      *order.Union         // what these hold of it
	reported   []wire.ProcessorID   // the obligations that they have reported
	saidHold   bool                 // this processor holds the union and has said so
	digest     uint64               // of the union, when saidHold is set
}

// proposal is the configuration to be formed.
type proposal struct {
	id                    wire.ConfigID
	tag                   uint64
	leads                 bool           // this processor is the representative
	representativeAddress netip.AddrPort // if another processor is that
	version               uint8          // up to which version of the format all members understand; see version.go
	datagramBytes         uint16
	maxMessage            uint32
	members               []wire.ProposedMember // ascending by id
}

// collected is what the representative has heard from the members, in their order.
type collected struct {
	proposals int // how often it has sent its proposal
	answers   []partSet
	toldHold  []bool   // they have said Hold
	digests   []uint64 // of the unions that they hold, as they have said last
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
