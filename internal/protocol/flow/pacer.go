package flow

import "math"

// pacer is the token bucket for the data and the repairs of this processor.
type pacer struct {
	paidUntil      int64  // time (ns) up to which the tokens are used
	sent, repaired uint64 // running totals when tokens were last taken
}

// paceBurst is the size of the bucket in datagrams. A lone message finds it full.
const paceBurst = 16

// credit returns how many datagrams may be sent now, at one in each interval. sent and repaired are running totals.
// Repairs take at most half of the tokens, or a member that is far behind would stop all data.
func (p *pacer) credit(now, interval int64, sent, repaired uint64) int {
	var used uint64
	if sent > p.sent {
		used = sent - p.sent + min(repaired-p.repaired, sent-p.sent)
		p.sent, p.repaired = sent, repaired
	}
	p.paidUntil = min(max(p.paidUntil+int64(used)*interval, now-paceBurst*interval), now+paceBurst*interval)
	if interval == 0 {
		return math.MaxInt
	}
	if now < p.deadline(interval) {
		return 0
	}
	return int((now - p.paidUntil) / interval)
}

// deadline returns when there are tokens for a short train.
func (p *pacer) deadline(interval int64) int64 { return p.paidUntil + paceBurst/4*interval }
