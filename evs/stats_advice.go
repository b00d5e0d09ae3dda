package evs

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"stampede/internal/protocol/core"
	"stampede/internal/protocol/member"
	"stampede/sock"
)

// A host that is wrongly set up, or cut off, goes on alone. So the log has a warning when
// processors are missing, with the likely cause and what to do.

// others returns what the loop has last published of the other processors, and how many of the
// expected ones are present. p.stats.mu is held.
func (p *Processor) others() (list []OtherProcessor, present int) {
	s := &p.stats
	present = 1 // this processor
	now := time.Now()
	for i := range s.others {
		k := &s.others[i]
		o := OtherProcessor{ID: ProcessorID(k.ID), Present: k.Present, Address: k.Address, Trouble: troubleOf(k), link: k.Contact, refused: k.Refused, apart: k.Apart != 0, left: k.Left, copies: k.Copies, differs: k.Differs,
			Measured: Measured{RoundTrip: time.Duration(k.Measured.RoundTrip), Datagrams: k.Measured.Datagrams, Lost: k.Measured.Lost, Lag: k.Measured.Lag}}
		o.Expected = slices.Contains(s.expect.IDs, o.ID)
		if k.LastHeard != 0 {
			o.LastHeard = p.wallTime(now, k.LastHeard)
		}
		if o.Present && (o.Expected || len(s.expect.IDs) == 0) {
			present++
		}
		list = append(list, o)
	}
	return list, present
}

// troubleOf returns why a processor is not a member, or what is wrong with a member, or "" if that is
// not known.
func troubleOf(s *member.Status) string {
	switch {
	case s.Copies:
		return "its multicast does not arrive, so it sends copies"
	case s.Differs != "":
		return "it " + s.Differs
	case s.Present:
		return ""
	case s.Refused != "":
		return "it " + s.Refused
	case s.Left:
		return "it has left"
	}
	switch s.Contact {
	case member.Sound:
		switch {
		case s.Waits:
			return "it waits for more processors"
		case s.Apart != 0:
			return fmt.Sprintf("it and processor %d do not hear each other", s.Apart)
		}
	case member.Deaf:
		return "it does not hear this processor"
	case member.Unanswered:
		return "it does not answer this processor"
	case member.Unheard:
		return "others hear it, this processor does not"
	}
	return ""
}

// hints say what is wrong at present, apart from single processors.
type hints struct {
	host        string // reason why no other host can reach this processor; empty if none is known
	duplicate   string // text that says where another processor uses this one's ID, and what to do; empty if none does
	refusal     core.Refusal
	unknownPeer string // entry of Config.PeerNames whose DNS lookup has failed; empty if none has
	lookupError error  // error of the last failed DNS lookup of a peer's name
	noKey       bool   // whether this processor has neither a key nor Config.Insecure, and so is confined to its own host
	isNew       bool   // whether this processor has started so recently that it may not have found the running ones yet
}

// isComplete reports whether no processor is missing, and this one is not alone by mistake.
func (s *Stats) isComplete() bool {
	isPresent := func(o OtherProcessor) bool { return o.Present }
	return s.Present >= s.Expected && (s.Expected > 0 || slices.ContainsFunc(s.Others, isPresent))
}

// advise returns Stats.Advice.
func (s *Stats) advise(f *sock.Info, h hints) string {
	if s.isComplete() {
		return cmp.Or(s.adviseMulticast(f), s.adviseSettings())
	}
	if problem := cmp.Or(h.host, h.duplicate); problem != "" {
		return problem
	}
	if i := slices.IndexFunc(s.Others, func(o OtherProcessor) bool { return o.refused != "" }); i >= 0 {
		return fmt.Sprintf("processor %d at %v %s", s.Others[i].ID, s.Others[i].Address, s.Others[i].refused)
	}
	isCutOff := func(o OtherProcessor) bool { return o.link > member.Sound || o.apart }
	switch {
	case slices.ContainsFunc(s.Others, isCutOff):
		return openFirewalls(f)
	case h.refusal.Ours || h.refusal.Text != "" && !slices.ContainsFunc(s.Others, wasHeard): // otherwise it may be of another cluster
		return h.refusal.Text
	case !f.Group.IsValid() && f.Peers == 0:
		return "set multicast or peers, so that processors can find each other, or expect = 1 if this one is to be alone"
	case h.unknownPeer != "":
		if _, is := errors.AsType[*ipVersionError](h.lookupError); is {
			return h.lookupError.Error()
		}
		return fmt.Sprintf("correct %s in peers, or the name server: this name cannot be looked up", h.unknownPeer)
	}
	if h.isNew {
		return "wait a moment, because this processor has just started; then " + s.adviseStart(f, h.noKey)
	}
	return s.adviseStart(f, h.noKey)
}

func wasHeard(o OtherProcessor) bool { return !o.Present && !o.LastHeard.IsZero() }

// adviseMulticast says what to do if the multicast of a member does not arrive.
func (s *Stats) adviseMulticast(f *sock.Info) string {
	i := slices.IndexFunc(s.Others, func(o OtherProcessor) bool { return o.copies })
	if i < 0 {
		return ""
	}
	return fmt.Sprintf("repair the multicast: that of processor %d does not arrive, and copies take more bandwidth. "+
		"All processors need the same multicast address, which is %v here. A switch with IGMP snooping needs a querier, "+
		"and a firewall must let the group pass", s.Others[i].ID, f.Group)
}

// adviseSettings names a member whose settings differ from those of this processor.
func (s *Stats) adviseSettings() string {
	if i := slices.IndexFunc(s.Others, func(o OtherProcessor) bool { return o.differs != "" }); i >= 0 {
		return fmt.Sprintf("processor %d %s", s.Others[i].ID, s.Others[i].differs)
	}
	return ""
}

// adviseStart says which processors to start, and what else may be wrong if they run.
func (s *Stats) adviseStart(f *sock.Info, noKey bool) string {
	who, left := s.toStart()
	isReachable := func(o OtherProcessor) bool { return o.link != member.Silent }
	alone, first, check := s.Present <= 1, "", ""
	switch heard := slices.ContainsFunc(s.Others, wasHeard); {
	case f.Loopback && noKey:
		return fmt.Sprintf("start %s; without a key, processors find each other on one host only: "+
			"to use several hosts, make a key with stampede keygen, and set key (Config.KeyFile in Go) on all of them", who)
	case f.Loopback:
		return fmt.Sprintf("start %s; for processors on other hosts, set bind to an address of this host, because they cannot reach %v", who, f.Local.Addr())
	case left:
		return "start " + who + " again"
	case alone && heard && len(s.Missing()) > 1 && !slices.ContainsFunc(s.Others, isReachable): // rarely do all others fail together
		first = "look at the network of this host, which has lost all others; or "
	case alone && !heard:
		check = fmt.Sprintf("check that %v is this host's address in their network (bind, interface), ", f.Local.Addr())
		if f.Group.IsValid() {
			check += fmt.Sprintf("check that they have the same multicast address, %v, ", f.Group)
		}
	}
	return fmt.Sprintf("%sstart %s; if processors do not find each other, %s%s", first, who, check, openFirewalls(f))
}

// openFirewalls says what a network must let through.
func openFirewalls(f *sock.Info) string {
	what := fmt.Sprintf("let UDP port %d through all firewalls, in both directions", f.Local.Port())
	if f.Group.IsValid() {
		what = fmt.Sprintf("let UDP ports %d and %d through all firewalls, in both directions, and multicast through the switches", f.Local.Port(), f.Group.Port())
	}
	return what + "; stampede check --reach, started on all hosts at the same time, shows what arrives " +
		"(stop this processor for it, or test other ports with --shift 10000)"
}

// toStart names the processors that should be started, as far as their IDs are known. left is true if
// all of them have left the cluster in order.
func (s *Stats) toStart() (who string, left bool) {
	var ids []string
	left = true
	for _, o := range s.Missing() {
		if o.Expected && o.link != member.Sound {
			ids, left = append(ids, fmt.Sprint(o.ID)), left && o.left
		}
	}
	switch {
	case s.Expected == 0:
		return "the others, or set expect to 1 if there are none", false
	case ids == nil && slices.ContainsFunc(s.Others, func(o OtherProcessor) bool { return o.Expected }):
		return "the others", false
	case ids == nil && s.Expected-s.Present == 1:
		return "one more processor", false
	case ids == nil:
		return fmt.Sprintf("%d more processors", s.Expected-s.Present), false
	}
	return processors(ids), left
}

// These are the times for warnings about missing processors.
const (
	lookInterval = time.Second
	settleTime   = 2 * time.Second  // time for which the same processors must be missing before a warning
	warnInterval = 10 * time.Second // shortest interval between two warnings about missing processors
)

// settleBeacons is the number of beacon intervals for which a problem must last before a warning. Who hears whom
// spreads only with Beacons, so until then a sound link can seem broken.
const settleBeacons = 4

// settleJoins is the number of join intervals for which a problem must last before a warning. On a link
// that loses datagrams, two processors can need many Joins to confirm each other.
const settleJoins = 20

// absence decides when to warn of missing processors: once for each cause, when it has lasted for
// a while.
type absence struct {
	beacon, join time.Duration // the protocol's intervals between Beacon and between Join datagrams; longer ones delay a warning

	cause  string // text that identifies the present problem, such as why processors are missing; empty if there is none
	since  time.Time
	warned string // problem that the last warning was about; empty if there was no warning, or the problem is over
	at     time.Time
}

// look takes the present cause, and returns whether to warn of it, or whether the last one is over.
func (a *absence) look(now time.Time, cause string) (warn, over bool) {
	if cause != a.cause {
		a.cause, a.since = cause, now
	}
	switch {
	case cause == a.warned || now.Sub(a.since) < max(settleTime, settleBeacons*a.beacon, settleJoins*a.join):
		return false, false
	case cause == "":
		a.warned = ""
		return false, true
	case now.Sub(a.at) < warnInterval:
		return false, false
	}
	a.warned, a.at = cause, now
	return true, false
}

// knowsNobody reports whether the settings name no way to other processors. A program that has not set
// Config.Logger wants no warning then.
func (p *Processor) knowsNobody() bool {
	c := p.links.config.Load()
	return !c.Multicast.IsValid() && len(c.Peers)+len(c.PeerNames) == 0
}

// reportMissing warns of missing processors until this one ends.
func (p *Processor) reportMissing() {
	ticker := time.NewTicker(lookInterval)
	defer ticker.Stop()
	a := absence{beacon: p.cfg.Protocol.BeaconInterval, join: p.cfg.Protocol.JoinInterval}
	for {
		select {
		case <-p.done:
			return
		case now := <-ticker.C:
			s := p.Stats()
			cause := ""
			if !s.isComplete() && !(p.cfg.Logger == nil && s.Expected == 0 && p.knowsNobody()) {
				cause = s.Advice
			}
			for _, o := range s.Missing() {
				cause += fmt.Sprint(o.ID, o.Trouble)
			}
			what := "processors are missing"
			if s.Expected == 0 {
				what = "this processor is alone"
			}
			switch warn, over := a.look(now, cause); {
			case warn:
				p.warn(what, "status", s.Summary(), "advice", s.Advice)
			case over:
				p.log("no processor is missing now", "status", s.Summary())
			}
		}
	}
}
