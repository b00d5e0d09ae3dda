package flow

import (
	"slices"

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
//
// With Config.FixedWindow the controller sets no limit, but the rounds go on, because capacity must learn of losses.
type prober struct {
	*cluster
	window     *window
	traffic    *Traffic
	controller *controller
	stalls     stalls

	received uint64 // Traffic.Received at the last step
	deferred bool   // whether a probe or an answer waits for the next step, because the last one was not quick

	// The answer that this processor owes. Its Echo is relative to the time at which it is sent.
	answer   wire.Congestion
	answerTo int

	// At the sequencer:
	leads      bool // whether this processor was the sequencer in the last step
	leadsSince int64
	round      uint16
	began      int64    // time (ns) at which the round began; 0 = there is none
	datagrams  uint64   // Traffic.Carried when the round began
	retried    uint64   // Traffic.Retried when the last round ended
	timed      uint64   // bit n is set if the probe of n rounds ago left without delay
	ended      int64    // time (ns) at which the last round ended, or this processor became the sequencer
	missing    int      // number of members that have not answered
	answers    []answer // the last one of each member
}

// answer is what a member has answered to a probe.
type answer struct {
	probe  uint16
	losses Losses
	recent bool // whether the next answer can be compared with losses
}

const (
	// probeAbove is the number of datagrams in flight from which the network is measured.
	probeAbove = 32
	// A round lasts at least limitedRound, or freeRound while there is no limit. Both are in ns.
	limitedRound, freeRound = 1_000_000, 4_000_000
	// datagramsPerAnswer keeps the answers a small part of the traffic.
	datagramsPerAnswer = 8
	// answerSpacing is the shortest average interval between two answers in a large group.
	answerSpacing = 128_000
	// limitMemory is how long, in ns, a limit lasts after the last sender has waited.
	limitMemory = 5_000_000_000
	// maxReportedLoss tells a report from counts that have fallen, because the answers were reordered.
	maxReportedLoss = 1 << 16
	// quickStep is the most datagrams that a step may receive and send if its time is to count as the time of sending.
	quickStep = 32
)

// step returns the probe or answer that is due, and the member that gets it, or -1 for all. sending is the number of
// data datagrams that the step is about to send.
func (p *prober) step(now int64, isSequencer bool, sending int, unstable uint64) (c wire.Congestion, to int, due bool) {
	quick := p.traffic.Received-p.received+uint64(sending) <= quickStep
	mayDefer := !quick && !p.deferred
	p.received = p.traffic.Received
	if isSequencer && !p.leads {
		p.controller.resume(p.window.limit)
		p.began, p.ended = 0, now
		p.leadsSince = now
		p.forgetCounts()
	}
	p.leads = isSequencer
	if isSequencer {
		due = p.endRound(now) && p.isBusy(now, unstable)
	} else {
		due = p.answer.Answer != 0
	}
	p.deferred = due && mayDefer
	if p.deferred || !due {
		return c, 0, false
	}
	if isSequencer {
		p.beginRound(now, quick)
		return wire.Congestion{Probe: p.round}, -1, true
	}
	c, p.answer = p.answer, wire.Congestion{}
	c.Lost, c.Gaps = p.traffic.Losses.Datagrams, p.traffic.Losses.Gaps
	if c.Echo != 0 && quick {
		c.Echo += now
	} else {
		c.Echo = 0
	}
	return c, p.answerTo, true
}

func (p *prober) beginRound(now int64, quick bool) {
	if now-p.ended > p.cfg.RetryMax {
		p.forgetCounts()
	}
	p.round, p.began, p.datagrams, p.missing = max(p.round+1, 1), now, p.traffic.Carried, len(p.answers)-1
	p.answers[p.cfg.Self].probe = p.round
	p.timed <<= 1
	if quick {
		p.timed |= 1
	}
}

// forgetCounts makes each member's next counts a baseline. What was lost while no round ran belongs to no round.
func (p *prober) forgetCounts() {
	for i := range p.answers {
		p.answers[i].recent = false
	}
}

// endRound ends the round if it is over, and reports whether another one may begin.
func (p *prober) endRound(now int64) bool {
	if p.cfg.FixedWindow {
		p.window.limit = Limit{}
	}
	if p.began != 0 {
		r := round{nanos: now - p.began, datagrams: int(p.traffic.Carried - p.datagrams)}
		if !p.isOver(r) {
			return false
		}
		r.unanswered = slices.ContainsFunc(p.answers, func(a answer) bool { return p.round-a.probe >= settleRounds })
		r.retried = int(min(p.traffic.Retried-p.retried, uint64(p.cfg.Window)))
		p.retried = p.traffic.Retried
		r.stall = p.stalls.usual
		r.waiting = p.window.waiting(now)
		p.noteLosses(p.cfg.Self, p.traffic.Losses)
		if !p.cfg.FixedWindow {
			p.window.limit = p.controller.endRound(now, r)
			p.window.divide(now)
		}
		p.began, p.ended = 0, now
	}
	if p.window.isLimited() && now-max(p.window.waitedUntil, p.leadsSince) > limitMemory {
		p.window.limit = Limit{}
		p.controller.resume(p.window.limit)
	}
	return true
}

// isBusy reports whether enough data moves to be worth a probe.
func (p *prober) isBusy(now int64, unstable uint64) bool {
	return (unstable >= probeAbove || now < p.window.waitedUntil) && p.traffic.Carried != p.datagrams
}

func (p *prober) isOver(r round) bool {
	switch {
	case r.nanos < limitedRound, r.nanos < freeRound && !p.window.isLimited():
		return false
	case p.cfg.Large && r.nanos < int64(len(p.answers))*answerSpacing:
		return false
	case p.missing > 0 && r.nanos < 2*p.rtt.Mean():
		return false
	}
	return r.datagrams >= max(probeAbove, datagramsPerAnswer*len(p.answers)) || r.nanos > max(p.cfg.Heartbeat, 2*p.rtt.Mean())
}

// handleAck reads the probe or the answer in an Ack of member i.
func (p *prober) handleAck(arrival int64, i int, a *wire.Ack, fromSequencer bool) {
	c := &a.Congestion
	if c.Probe != 0 && fromSequencer {
		p.answer, p.answerTo = wire.Congestion{Answer: c.Probe}, i
		if arrival != 0 {
			p.answer.Echo = a.Sent - arrival
		}
	}
	if m := &p.answers[i]; c.Answer != 0 && c.Answer != m.probe && p.leads {
		m.probe = c.Answer
		if c.Answer == p.round {
			p.missing--
		}
		if c.Echo != 0 && arrival != 0 && p.timed>>(p.round-c.Answer)&1 != 0 {
			p.controller.noteTrip(i, arrival-c.Echo)
		}
		p.noteLosses(i, Losses{c.Lost, c.Gaps})
	}
}

// noteLosses tells the controller by how much the counts of member i have grown.
func (p *prober) noteLosses(i int, l Losses) {
	m := &p.answers[i]
	lost, gaps := l.Datagrams-m.losses.Datagrams, l.Gaps-m.losses.Gaps
	if m.recent && gaps <= lost && lost <= maxReportedLoss {
		if !p.cfg.FixedWindow {
			p.controller.noteLoss(i, int(lost), int(gaps))
		}
		if lost > 0 {
			p.stalls.usual = 0 // Acks also wait for repairs, and a larger window would cause more of them
			p.window.capacity.noteLoss()
		}
	}
	m.losses, m.recent = l, true
}
