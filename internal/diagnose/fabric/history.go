package fabric

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// history combines the passes of a test into a verdict. Its memory grows by one Moment for each pass.
type history struct {
	limits *Limits
	burnIn bool

	passes     int
	faulty     int  // number of passes through the tests that found a fault
	suspicious bool // whether any pass through the tests has found a fault, or lost even one datagram in the tests for loss
	sum        *Result
	faults     []fault
	losing     map[string]int // number of test passes with loss on several of a host's paths, by host name; "" counts passes with any loss
	timeline   []Moment
}

// fault is a finding that passes have made.
type fault struct {
	Finding // the report of this fault with the largest share of affected datagrams or paths, or that from the sum of all passes
	passes  int
	overall bool // whether the fault was judged from the sum of all passes through the tests, instead of from single passes
}

// key is equal for findings that are about the same fault.
func (f *Finding) key() string {
	if f.Pair && len(f.Hosts) > 2 { // chance decides which of many links show it
		return f.Topic + " links"
	}
	return f.Topic + " " + strings.Join(f.Hosts, ",")
}

// add adds a pass. Its hosts are those of the pass before, or some of them.
func (h *history) add(pass *Result, at time.Time) {
	h.passes++
	findings, _ := Judge(pass, h.limits)
	moment := Moment{Time: at.Truncate(time.Second), Found: []string{}}
	for _, f := range findings {
		moment.Found, moment.faults = append(moment.Found, f.Found), moment.faults+f.key()+"\n"
		i := slices.IndexFunc(h.faults, func(old fault) bool { return old.key() == f.key() })
		if i < 0 {
			i, h.faults = len(h.faults), append(h.faults, fault{})
		}
		if h.faults[i].passes++; f.share >= h.faults[i].share {
			h.faults[i].Finding = f
		}
	}
	h.timeline = append(h.timeline, moment)
	h.faulty += min(len(findings), 1)
	h.suspicious = h.countLosses(pass) || h.suspicious || len(findings) > 0
	h.addToSum(pass)
}

// countLosses updates losing, and reports whether the pass lost anything.
func (h *history) countLosses(pass *Result) (lost bool) {
	if h.losing == nil {
		h.losing = map[string]int{}
	}
	e := newEvidence(len(pass.Hosts), pass.losses())
	for i, host := range pass.Hosts {
		in, otherIn := e.sum(i, true)
		if _, otherOut := e.sum(i, false); otherIn.wrong+otherOut.wrong > 0 {
			h.losing[host.Name]++
		}
		lost = lost || in.wrong > 0
	}
	if lost {
		h.losing[""]++
	}
	return lost
}

func (h *history) addToSum(pass *Result) {
	if h.sum == nil {
		h.sum = pass
		return
	}
	h.sum = h.sum.only(pass.Hosts)
	for i, host := range pass.Hosts {
		sum := &h.sum.Hosts[i]
		sum.Dropped += host.Dropped
		sum.Damaged += host.Damaged
		sum.Errors += host.Errors
		sum.Packets += host.Packets
		sum.Flaps += host.Flaps
		sum.Other, sum.Card = Traffic{max(sum.Other.In, host.Other.In), max(sum.Other.Out, host.Other.Out)}, host.Card
	}
	for test, pairs := range pass.Tests {
		for from, links := range pairs {
			for to, l := range links {
				h.sum.add(Test(test), from, to, l)
			}
		}
	}
}

// verdict returns the sum of the passes, with the findings and notes.
func (h *history) verdict() *Result {
	r := h.sum
	overall, notes := Judge(r, h.limits)
	r.Findings, r.Notes, r.Timeline = []Finding{}, []Note{}, h.timeline
	faults := slices.Clone(h.faults)
	for _, f := range overall {
		i := slices.IndexFunc(faults, func(old fault) bool { return old.key() == f.key() })
		switch passes := h.losing[strings.Join(f.Hosts, "")]; {
		case f.Topic == "loss" && !f.Pair && passes >= 2:
			// A pass sees too little of a rare loss, and may put it down to a pair.
			faults = replace(faults, fault{f, passes, true})
		case i < 0 && (f.Topic == "errors" || f.Topic == "flaps"): // no single pass has exceeded the limit
			faults = append(faults, fault{f, h.passes, true})
		case i >= 0 && (faults[i].passes == h.passes || f.Topic == "errors" || f.Topic == "flaps"):
			faults[i].Finding, faults[i].overall = f, true // with the figures of all passes
		}
	}
	for _, f := range faults {
		if f.Topic == "trip" && !h.burnIn && f.passes < h.passes {
			continue // a host that was near once is not far away, but was busy
		}
		if f.passes < h.passes {
			f.Found += fmt.Sprintf(", in %s of %s passes", word(f.passes), word(h.passes))
		}
		if h.confirms(&f) {
			r.Findings = append(r.Findings, f.Finding)
		} else if h.burnIn {
			r.Notes = append(r.Notes, Note{"rare", f.Hosts, f.Found})
		} else {
			r.Notes = append(r.Notes, Note{"rare", f.Hosts, f.Found + ": a longer test shows whether it comes again (stampede network --for 10m)"})
		}
	}
	r.Notes = append(r.Notes, notes...)
	r.adviseOnLookalikes()
	return r
}

// replace puts f in the place of the faults that it explains.
func replace(faults []fault, f fault) []fault {
	explains := func(old fault) bool {
		return old.Topic == f.Topic && (len(f.Hosts) == 0 || slices.Contains(old.Hosts, f.Hosts[0]))
	}
	at := slices.IndexFunc(faults, explains)
	if at < 0 {
		return append(faults, f)
	}
	// A loss that only a few passes have seen would vanish in the average of all.
	if own := faults[at]; own.key() == f.key() && own.share > 2*f.share && own.passes >= f.passes {
		f = own
	}
	return slices.Insert(slices.DeleteFunc(faults, explains), at, f)
}

// confirms reports whether a fault was seen often enough to be a finding.
func (h *history) confirms(f *fault) bool {
	const heavy = 0.001 // share of lost datagrams from which one pass of a long test (--for) proves a fault
	switch f.Topic {
	case "link", "flaps": // the card says so
		return true
	case "errors": // one short burst does not condemn a cable that carried hours of traffic
		return f.overall || f.passes >= 2
	case "trip":
		return f.passes == h.passes
	case "slow", "speed", "incast": // busy hosts have such passes now and then
		return 3*f.passes >= 2*h.passes
	}
	return f.passes >= min(2, h.passes) || h.burnIn && f.share >= heavy
}
