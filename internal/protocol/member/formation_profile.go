package member

import (
	"net/netip"

	"stampede/batch"
	"stampede/wire"
)

// Processors tell each other by messages which of their programs are in which groups. Members of
// one configuration have received the same messages, so they know this of each other. A member
// that comes from another configuration, or has just started, does not. So each processor has a
// profile, which contains all this (Source.Profile). During Recovery, members that come from
// different configurations send each other their profiles. For example, 1 and 2 meet 3, which has
// just started:
//
//	1 → all   Profile, part 0 of 2 and part 1 of 2
//	2 → all   Profile, part 0 of 1
//	3         sends none: its profile is empty
//	3 → 1     a request for part 1 and later ones, because part 1 was lost
//	1 → 3     Profile, part 1 of 2
//
// For this package, a profile is just bytes. The regular event has those that came
// (Change.Profiles).
//
// Invariant: all members get the same profile of a processor. Its Answer in Commit, of which all
// have the same copy, contains the digest of the profile.

// profile is the profile of a member as it arrives.
type profile struct {
	digest uint64 // expected hash of the member's profile; 0 = the profile is empty, or not known to be needed
	parts  partSet
	whole  []byte // the member's reassembled profile; nil until all parts have arrived
	asked  int    // index of the first part named in the last request to retransmit the member's profile
	next   int64  // time (ns) of the next request for missing parts of the member's profile; 0 = not set yet

	size   int // bytes of the member's profile that each datagram carries
	before int // number of parts of the member's profile that had arrived when the latest recovery began

	// mismatched is set once the parts have had another digest in this attempt. Further parts are no progress then:
	// if the digest itself is forged, only a new attempt helps.
	mismatched bool
}

// profileWindow is the number of parts that a processor sends at once, so that they do not
// overrun a receive buffer.
const profileWindow = 32

// partBytes returns the bytes of a profile in each of its parts.
func (a *attempt) partBytes() int { return a.roomInParts() - wire.ProfileBytes }

// profileParts returns the number of parts of a profile with n bytes.
func (a *attempt) profileParts(n int) int { return max((n+a.partBytes()-1)/a.partBytes(), 1) }

// sendProfile sends up to profileWindow parts of this processor's profile, beginning with part
// from.
func (f *formation) sendProfile(from int, out *batch.SendBatch, to ...netip.AddrPort) {
	a := &f.attempt
	if len(a.profile) == 0 {
		return // it would have one empty part
	}
	size, parts := a.partBytes(), a.profileParts(len(a.profile))
	for i := from; i < min(from+profileWindow, parts); i++ {
		p := wire.Profile{Proposal: a.id, Part: uint16(i), Parts: uint16(parts), Bytes: a.profile[i*size : min((i+1)*size, len(a.profile))]}
		f.outbox.send(wire.KindProfile, &p, out, to...)
	}
}

// handleProfile stores a part of a member's profile. If the datagram is a request, it queues parts
// of this processor's profile as the answer.
func (f *formation) handleProfile(now int64, from wire.ProcessorID, body []byte, address netip.AddrPort) {
	var p wire.Profile
	a := &f.attempt
	i := a.index(from)
	if p.Parse(body) != wire.OK {
		f.Counters.Unexpected++
		return
	}
	if f.phase != committing && f.phase != recovering || p.Proposal != a.id || i < 0 {
		f.Counters.Stale++
		return
	}
	f.noteAlive(now, from)
	if p.Request {
		f.outbox.queue(reply{kind: wire.KindProfile, to: f.wayTo(address), part: int(p.Part)})
		return
	}
	if int(p.Parts) > a.profileParts(wire.MaxProfileBytes) {
		f.Counters.Impossible++
		return
	}
	added := a.profiles[i].parts.add(p.Part, p.Parts, p.Bytes)
	if added && !a.profiles[i].mismatched {
		a.progress = now
	}
}

// expectProfile notes that the profile of a member with this digest is needed.
//
// A long profile on a slow path takes more time than an attempt may last. So what has come in
// earlier attempts still counts. But if somebody has forged a part with a wrong number of parts,
// the true ones are not accepted. So all parts are dropped if no new one has come in the last
// attempt.
func (f *formation) expectProfile(i int, digest uint64) {
	a := &f.attempt
	if digest == 0 {
		return
	}
	p := f.profiles[a.members[i].ID]
	if p == nil || p.digest != digest || p.size != a.partBytes() || p.whole == nil && p.parts.count == p.before {
		p = a.profiles[i]
		p.digest, p.size = digest, a.partBytes()
		if f.profiles == nil {
			f.profiles = map[wire.ProcessorID]*profile{}
		}
		f.profiles[a.members[i].ID] = p
	}
	a.profiles[i], p.before = p, p.parts.count
	p.mismatched = false
}

// hasProfiles reports whether all profiles have come that this processor needs.
func (a *attempt) hasProfiles() bool {
	for i := range a.profiles {
		if p := a.profiles[i]; p.digest != 0 && p.whole == nil {
			return false
		}
	}
	return true
}

// fetchProfiles sends the first parts of this processor's profile, once, if a member needs it. It
// asks for missing parts of the others' profiles. It returns when to call it again if nothing
// arrives.
func (f *formation) fetchProfiles(now int64, out *batch.SendBatch) (deadline int64) {
	a := &f.attempt
	if a.profileDue && len(a.profile) > 0 {
		f.sendProfile(0, out, f.attemptAddresses()...)
	}
	a.profileDue = false // it was sent
	deadline = never
	for i := range a.profiles {
		p := a.profiles[i]
		if p.digest == 0 || p.whole != nil || p.join() {
			continue
		}
		missing := p.firstMissing()
		switch {
		case p.next == 0: // the member sends the first parts by itself
			p.next = now + f.joinInterval
		case now >= p.next || missing >= p.asked+profileWindow:
			p.asked, p.next = missing, now+f.joinInterval
			f.outbox.send(wire.KindProfile, &wire.Profile{Proposal: a.id, Request: true, Part: uint16(missing), Parts: uint16(missing + 1)}, out, f.wayTo(f.neighbours.addressOf(&a.members[i])))
		}
		deadline = min(deadline, p.next)
	}
	return deadline
}

// firstMissing returns the first part that has not come.
func (p *profile) firstMissing() int {
	n := p.asked
	for n < len(p.parts.bodies) && p.parts.bodies[n] != nil {
		n++
	}
	return n
}

// join joins the parts if all have come, and reports whether the profile is complete. If its digest
// is wrong, a part was forged or damaged: then join drops all parts, and they are asked for again.
func (p *profile) join() bool {
	if !p.parts.complete() {
		return false
	}
	var whole []byte
	for _, b := range p.parts.bodies {
		whole = append(whole, b...)
	}
	if wire.ProfileDigest(whole) != p.digest {
		*p = profile{digest: p.digest, size: p.size, next: 1, mismatched: true}
		return false
	}
	p.whole, p.parts = whole, partSet{}
	return true
}

// profileOf returns the profile of a member of the attempt.
func (f *formation) profileOf(id wire.ProcessorID) []byte {
	if id == f.cfg.Self.ID {
		return f.attempt.profile
	}
	return f.attempt.profiles[f.attempt.index(id)].whole
}
