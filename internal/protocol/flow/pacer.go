package flow

import "math"

// pacer is the token bucket for the data and the repairs of this processor.
type pacer struct {
	paidUntil int64 // time (ns) up to which the tokens are used
	sent      uint64
}

// paceBurst is the size of the bucket in datagrams. A lone message finds it full.
const paceBurst = 16

// credit returns how many datagrams may be sent now, at one in each interval. sent is the running total of the datagrams
// that need a token.
func (p *pacer) credit(now, interval int64, sent uint64) int {
	p.paidUntil = min(max(p.paidUntil+int64(sent-p.sent)*interval, now-paceBurst*interval), now+paceBurst*interval)
	p.sent = sent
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
