package order

import (
	"stampede/internal/protocol/congestion"
	"stampede/wire"
)

// prober measures the network for the congestion controller. While much data is in flight, the sequencer sends one probe in
// each round, which is an Ack to all, and each member answers it with an Ack:
//
//	sequencer → all     probe 7, sent at t0
//	member → sequencer  answer 7: t0 + the time from the probe's arrival in the kernel until now; datagrams lost so far
//
// The arrival of the answer in the sequencer's kernel, less that sum, is the round trip through the network alone. Both
// Acks are the first datagram of their step, so that they do not wait while the kernel sends the others.
type prober struct {
	*setup
	*progress
	members    []member
	window     *window
	losses     *losses
	rtt        *timing
	counters   *Counters
	controller *congestion.Controller

	arrival  int64  // time (ns) at which the kernel got the datagram that is being received; 0 = unknown
	received uint64 // Counters.Received at the last step
	deferred bool   // whether a probe or an answer waits for the next step, because the last one was not quick

	// The answer that this processor owes. Its Echo is relative to the time at which it is sent.
	answer   wire.Congestion
	answerTo int

	// At the sequencer:
	leads     bool // whether this processor was the sequencer in the last step
	round     uint16
	began     int64  // time (ns) at which the round began; 0 = there is none
	datagrams uint64 // result of carried when the round began
	timed     uint64 // bit n is set if the probe of n rounds ago left without delay
	ended     int64  // time (ns) at which the last round ended, or this processor became the sequencer
	missing   int    // number of members that have not answered
}

const (
	// probeAbove is the number of datagrams in flight from which the network is measured.
	probeAbove = 32
	// A round lasts at least limitedRound, or freeRound while there is no limit. Both are in ns.
	limitedRound, freeRound = 1_000_000, 4_000_000
	// datagramsPerAnswer keeps the answers a small part of the traffic.
	datagramsPerAnswer = 8
	// answerSpacing is to the answers of a large group what ackSpacing is to its acknowledgements.
	answerSpacing = 16 * ackSpacing
	// limitMemory is how long, in ns, a limit lasts without a round that confirms it.
	limitMemory = 5_000_000_000
	// quickStep is the most datagrams that a step may receive and send if its time is to count as the time of sending.
	quickStep = 32
)

// carried returns how many datagrams of all senders this processor has seen.
func (p *prober) carried() uint64 { return p.counters.Kept + p.counters.SentData }

// step returns the probe or answer that is due, and the member that gets it, or -1 for all. sending is the number of
// data datagrams that the step is about to send.
func (p *prober) step(now int64, isSequencer bool, sending int) (c wire.Congestion, to int, due bool) {
	quick := p.counters.Received-p.received+uint64(sending) <= quickStep
	mayDefer := !quick && !p.deferred
	p.received = p.counters.Received
	if isSequencer && !p.leads {
		p.controller.Resume(p.window.limit)
		p.began, p.ended = 0, now
		p.forgetLosses()
	}
	if p.leads = isSequencer; isSequencer {
		due = p.endRound(now) && p.isBusy(now)
	} else {
		due = p.answer.Answer != 0
	}
	if p.deferred = due && mayDefer; p.deferred || !due {
		return c, 0, false
	}
	if isSequencer {
		p.beginRound(now, quick)
		return wire.Congestion{Probe: p.round}, -1, true
	}
	c, p.answer = p.answer, wire.Congestion{}
	if c.Lost, c.Gaps = p.losses.datagrams, p.losses.gaps; c.Echo != 0 && quick {
		c.Echo += now
	} else {
		c.Echo = 0
	}
	return c, p.answerTo, true
}

func (p *prober) beginRound(now int64, quick bool) {
	if now-p.ended > p.timers.RetryMax {
		p.forgetLosses()
	}
	p.round, p.began, p.datagrams, p.missing = max(p.round+1, 1), now, p.carried(), len(p.members)-1
	if p.timed <<= 1; quick {
		p.timed |= 1
	}
}

// forgetLosses makes each member's next counts a baseline. What was lost while no round ran belongs to no round.
func (p *prober) forgetLosses() {
	for i := range p.members {
		p.members[i].hasLosses = false
	}
}

// endRound ends the round if it is over, and reports whether another one may begin.
func (p *prober) endRound(now int64) bool {
	if p.cfg.FixedWindow {
		p.window.limit = congestion.Limit{}
		return false
	}
	if p.began != 0 {
		r := congestion.Round{Nanos: now - p.began, Datagrams: int(p.carried() - p.datagrams)}
		if !p.isOver(r) {
			return false
		}
		r.Waiting = p.window.waiting(now)
		p.noteLosses(p.cfg.Self, *p.losses)
		p.window.limit = p.controller.EndRound(now, r)
		p.window.divide(now)
		p.began, p.ended = 0, now
	}
	if p.window.isLimited() && now-p.ended > limitMemory {
		p.window.limit = congestion.Limit{}
		p.controller.Resume(p.window.limit)
	}
	return true
}

// isBusy reports whether enough data moves to be worth a probe.
func (p *prober) isBusy(now int64) bool {
	return (p.aru-p.stable >= probeAbove || now < p.window.waitedUntil) && p.carried() != p.datagrams
}

func (p *prober) isOver(r congestion.Round) bool {
	switch {
	case r.Nanos < limitedRound, r.Nanos < freeRound && !p.window.isLimited():
		return false
	case p.isLarge() && r.Nanos < int64(len(p.members))*answerSpacing:
		return false
	case p.missing > 0 && r.Nanos < 2*p.rtt.smoothed:
		return false
	}
	return r.Datagrams >= max(probeAbove, datagramsPerAnswer*len(p.members)) || r.Nanos > max(p.timers.Heartbeat, 2*p.rtt.smoothed)
}

// handleAck reads the probe or the answer in an Ack of member i.
func (p *prober) handleAck(i int, a *wire.Ack, fromSequencer bool) {
	c := &a.Congestion
	if c.Probe != 0 && fromSequencer {
		p.answer, p.answerTo = wire.Congestion{Answer: c.Probe}, i
		if p.arrival != 0 {
			p.answer.Echo = a.Sent - p.arrival
		}
	}
	if m := &p.members[i]; c.Answer != 0 && c.Answer != m.answered && p.leads {
		if m.answered = c.Answer; c.Answer == p.round {
			p.missing--
		}
		if c.Echo != 0 && p.arrival != 0 && p.timed>>(p.round-c.Answer)&1 != 0 {
			p.controller.NoteTrip(i, p.arrival-c.Echo)
		}
		p.noteLosses(i, losses{c.Lost, c.Gaps})
	}
}

// noteLosses tells the controller by how much the counts of member i have grown.
func (p *prober) noteLosses(i int, l losses) {
	m := &p.members[i]
	lost, gaps := l.datagrams-m.losses.datagrams, l.gaps-m.losses.gaps
	if m.hasLosses && gaps <= lost && lost <= uint32(p.cfg.Window) {
		p.controller.NoteLoss(i, int(lost), int(gaps))
	}
	m.losses, m.hasLosses = l, true
}
