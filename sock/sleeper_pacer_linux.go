package sock

import "time"

const (
	// pauseTime is the length of a pause. The kernel adds up to 50 µs (timer slack, prctl(2)).
	pauseTime = 50 * time.Microsecond
	// streamScore is the score from which a receiver pauses. It is so high that few requests
	// are delayed if the answers leave through another socket.
	streamScore = 16
	// minPauseBuffer is the smallest receive buffer that allows pauses, as the kernel reports
	// it. It holds what arrives in three pauses at 100 Gb/s.
	minPauseBuffer = 4 << 20
)

// pacer decides when a receiver pauses for a fixed time instead of sleeping until the next
// packet; see Config.Coalesce. A wake-up costs sender and receiver as much as several packets,
// and a receiver that keeps up with a stream needs one after every few.
type pacer struct {
	score     int // saturating count of signs that packets arrive densely; from streamScore on, the receiver pauses to collect them
	lastSleep time.Time
	sends     uint64
}

// streaming reports whether the receiver should pause.
func (p *pacer) streaming() bool { return p.score >= streamScore }

// vote counts a sign for or against a dense stream. Signs add up, so a few gaps do not end the pausing.
func (p *pacer) vote(stream bool) {
	if stream {
		p.score = min(p.score+1, 2*streamScore)
	} else {
		p.score = max(p.score-1, 0)
	}
}

// slept notes a sleep that begins now.
func (p *pacer) slept(now time.Time) {
	p.vote(now.Sub(p.lastSleep) < 2*pauseTime)
	p.lastSleep = now
}

// paused notes how many packets a pause has collected.
func (p *pacer) paused(packets int) {
	if p.vote(packets > 1); packets == 1 { // the pause has delayed it, and saved nothing
		p.score = 0
	}
}

// sent notes Stats.SendCalls. A socket that sends may be waiting for an answer.
func (p *pacer) sent(sends uint64) {
	if sends != p.sends {
		p.score, p.sends = 0, sends
	}
}
