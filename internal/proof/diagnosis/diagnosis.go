// Package diagnosis recognizes what a text in a processor's log claims about the world. The
// simulator and the lab, which know what has really happened, then judge the claim.
//
// It reads the words that operators read, so it also works with the logs of released versions.
// A new diagnosis needs a pattern here: the simulator fails on a text that has none.
package diagnosis

import (
	"regexp"
	"strconv"
)

// Kind is a kind of claim. Its value is the word for it in scripts and reports.
type Kind string

// "It" is the processor that the text is about.
const (
	SmallMTU      Kind = "mtu"       // the path from it loses long datagrams, and carries those of Number bytes
	TrainsLost    Kind = "trains"    // a path from the reporting processor loses packet trains
	MulticastLost Kind = "multicast" // its multicast does not arrive, and its unicast does
	UnicastLost   Kind = "unicast"   // unicast to or from it does not arrive, and multicast does
	OneWay        Kind = "one-way"   // of two processors, one does not hear the other; Number is set if it names a third one
	LinkFails     Kind = "link"      // the link with that Number, from 1, fails between it and the reporting processor
	Connected     Kind = "connected" // datagrams of one link arrive on another
	Forgery       Kind = "forgery"   // somebody forges datagrams, or a member has a bug
	Damage        Kind = "damage"    // datagrams are damaged or forged
	Repeats       Kind = "repeats"   // datagrams arrive twice, or far out of order
	Unfetched     Kind = "unfetched" // datagrams of the old configuration did not come
	Silence       Kind = "silence"   // it was silent for Number ms
	NoAcks        Kind = "no-acks"   // its Beacons arrive, and its acknowledgements do not
	Starved       Kind = "starved"   // the reporting processor could not run for Number % of the time
	Stall         Kind = "stall"     // the reporting processor did not run for Number ms
	Flapping      Kind = "flapping"  // processors were lost and found again Number times
	LateAnswers   Kind = "late"      // it answers after Number ms
	DuplicateID   Kind = "duplicate" // two processors have one id
	OtherSettings Kind = "settings"  // its settings differ
	OtherIdentity Kind = "identity"  // it has another version, key or cluster name
	Crowded       Kind = "crowded"   // there are too many processors for one configuration
	SlowProgram   Kind = "program"   // a program does not receive its events
	HostNetwork   Kind = "interface" // the host's interface or address does not work
)

// Claim is what a text claims.
type Claim struct {
	Kind   Kind
	Number int64 // as the comment of the kind says; otherwise 0
}

// patterns recognize the texts. The group of a pattern is Claim.Number.
var patterns = []struct {
	kind Kind
	*regexp.Regexp
}{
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
	{NoAcks, regexp.MustCompile(`its Beacons arrive, but no acknowledgements`)},
	{Starved, regexp.MustCompile(`could not run for (\d+) %`)},
	{Stall, regexp.MustCompile(`stood still for (\d+) ms`)},
	{Flapping, regexp.MustCompile(`given up and found again (\d+) times`)},
	{LateAnswers, regexp.MustCompile(`answers after (\d+) ms`)},
	{DuplicateID, regexp.MustCompile(`processor id \d+ is used at`)},
	{OtherSettings, regexp.MustCompile(`: give all the same |has no room for datagrams`)},
	{OtherIdentity, regexp.MustCompile(`(?:runs|datagrams of) another version|the same key file|another cluster name|cluster with another name|changed their key without`)},
	{Crowded, regexp.MustCompile(`more processors are heard than|cannot be in one configuration with this processor`)},
	{SlowProgram, regexp.MustCompile(`a handle that does not receive its events`)},
	{HostNetwork, regexp.MustCompile(`no other host can reach this processor`)},
}

// Claims returns what a text claims. A status line can make several claims.
func Claims(text string) (claims []Claim) {
	for _, p := range patterns {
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
	for _, p := range patterns {
		if string(p.kind) == word {
			return true
		}
	}
	return false
}
