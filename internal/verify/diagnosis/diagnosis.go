// Package diagnosis recognizes what a text in a processor's log claims about the world. The
// simulator and the lab, which know what has really happened, then judge the claim.
//
// It reads the words that operators read, so it also works with the logs of released versions.
// A new diagnosis needs a pattern here: the simulator fails on a text that has none.
package diagnosis

import (
	"regexp"
	"strconv"
	"sync"
)

// Kind is a kind of claim. Its value is the word for it in scripts and reports.
type Kind string

// The kinds of claims. A peer is the processor that the text is about.
const (
	SmallMTU      Kind = "mtu"       // claim that the path from a peer loses long datagrams, and carries those of Claim.Number bytes
	TrainsLost    Kind = "trains"    // claim that a path from the reporting processor loses trains (datagrams batched by GSO)
	MulticastLost Kind = "multicast" // claim that a peer's multicast does not arrive, while its unicast does
	UnicastLost   Kind = "unicast"   // claim that unicast to or from a peer does not arrive, while multicast does
	OneWay        Kind = "one-way"   // claim that one of two processors does not hear the other; Claim.Number is the id of a third, if named
	LinkFails     Kind = "link"      // claim that link Claim.Number, from 1, fails between a peer and the reporting processor
	Connected     Kind = "connected" // claim that two networks are connected: datagrams of one link arrive on another
	Forgery       Kind = "forgery"   // claim that somebody forges datagrams, or that a member has a bug
	Damage        Kind = "damage"    // claim that datagrams are damaged or forged
	Repeats       Kind = "repeats"   // claim that datagrams arrive twice, or far out of order
	Unfetched     Kind = "unfetched" // claim that missing datagrams of the old configuration did not arrive during a change
	Silence       Kind = "silence"   // claim that a peer was silent for Claim.Number ms
	Overdue       Kind = "overdue"   // claim that too few members for a quorum have shown in Claim.Number ms that they are still members
	Crash         Kind = "crash"     // claim that a peer has crashed or was closed
	NoAcks        Kind = "no-acks"   // claim that a peer's periodic Beacons arrive, while its acknowledgements do not
	Starved       Kind = "starved"   // claim that the reporting processor could not run for Claim.Number % of the time
	Stall         Kind = "stall"     // claim that the reporting processor did not run for Claim.Number ms
	Flapping      Kind = "flapping"  // claim that processors were considered failed and found again Claim.Number times
	LateAnswers   Kind = "late"      // claim that a peer takes Claim.Number ms to answer
	DuplicateID   Kind = "duplicate" // claim that two processors have the same id
	OtherSettings Kind = "settings"  // claim that a peer's settings differ from those of the reporting processor
	OtherVoters   Kind = "voters"    // claim that a peer expects other processors than the reporting one
	Surplus       Kind = "surplus"   // claim that a member has no vote, because its id is above Claim.Number
	OtherIdentity Kind = "identity"  // claim that a peer has another version, key or cluster name
	Crowded       Kind = "crowded"   // claim that there are too many processors for one configuration
	SlowProgram   Kind = "program"   // claim that a local program does not receive its events
	Overwritten   Kind = "written"   // claim that a local program has written into a payload, or into lent memory
	HostNetwork   Kind = "interface" // claim that the reporting host's network interface or address does not work
)

// Claim is what a text claims.
type Claim struct {
	Kind   Kind
	Number int64 // number that the log text states, with the unit that the comment of its Kind gives; 0 if none
}

// pattern recognizes the texts of one kind. The group of its expression is Claim.Number.
type pattern struct {
	kind Kind
	*regexp.Regexp
}

var patterns = sync.OnceValue(func() []pattern {
	return []pattern{
		{SmallMTU, regexp.MustCompile(`do not arrive here, those of (\d+) bytes do`)},
		{TrainsLost, regexp.MustCompile(`packet trains do not arrive`)},
		{MulticastLost, regexp.MustCompile(`its multicast does not|repair the multicast`)},
		{UnicastLost, regexp.MustCompile(`multicast arrives, but not`)},
		{OneWay, regexp.MustCompile(`processor (\d+) do not hear each other|does not (?:hear|answer) this processor|others hear it`)},
		{LinkFails, regexp.MustCompile(`link (\d) (?:does not reach|loses (?:long )?datagrams of|works again for)`)},
		{Connected, regexp.MustCompile(`the two networks are connected`)},
		{Forgery, regexp.MustCompile(`Somebody forges datagrams|Only a host with the key`)},
		{Damage, regexp.MustCompile(`was forged or damaged|have wrong checksums`)},
		{Repeats, regexp.MustCompile(`have arrived twice`)},
		{Unfetched, regexp.MustCompile(`of the old one, and they did not come`)},
		{Silence, regexp.MustCompile(`was silent for (\d+) ms`)},
		{Overdue, regexp.MustCompile(`members have not shown for (\d+) ms`)},
		{Crash, regexp.MustCompile(`its host has sent a crash notice`)},
		{NoAcks, regexp.MustCompile(`its Beacons arrive, but no acknowledgements`)},
		{Starved, regexp.MustCompile(`could not run for (\d+) %`)},
		{Stall, regexp.MustCompile(`stood still for (\d+) ms`)},
		{Flapping, regexp.MustCompile(`given up and found again (\d+) times`)},
		{LateAnswers, regexp.MustCompile(`answers after (\d+) ms`)},
		{DuplicateID, regexp.MustCompile(`processor id \d+ is used at`)},
		{OtherSettings, regexp.MustCompile(`: give all the same |has no room for datagrams`)},
		{OtherVoters, regexp.MustCompile(`: set the same expect`)},
		{Surplus, regexp.MustCompile(`there is no quorum: .* means the ids 1 to (\d+)`)},
		{OtherIdentity, regexp.MustCompile(`(?:runs|datagrams of) another version|runs Corosync|the same key file|another cluster name|cluster with another name`)},
		{Crowded, regexp.MustCompile(`more processors are heard than|cannot be in one configuration with this processor`)},
		{SlowProgram, regexp.MustCompile(`a handle that does not receive its events`)},
		{Overwritten, regexp.MustCompile(`a program of this processor has written into`)},
		{HostNetwork, regexp.MustCompile(`no other host can reach this processor`)},
	}
})

// Claims returns what a text claims. A status line can make several claims.
func Claims(text string) (claims []Claim) {
	if text == "" { // the usual status
		return nil
	}
	for _, p := range patterns() {
		if m := p.FindStringSubmatch(text); m != nil {
			c := Claim{Kind: p.kind}
			if len(m) > 1 {
				c.Number, _ = strconv.ParseInt(m[1], 10, 64) // 0 if the group has not matched
			}
			claims = append(claims, c)
		}
	}
	return claims
}

// IsKind reports whether a word names a kind.
func IsKind(word string) bool {
	for _, p := range patterns() {
		if string(p.kind) == word {
			return true
		}
	}
	return false
}
