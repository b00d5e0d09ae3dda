package fabric

import "time"

// flow is a number of datagrams that one host sends. It ends after Count datagrams or after Time.
type flow struct {
	Number uint16 // among the flows of its sender
	To     int    // host, from 1; 0 = all, by multicast
	Lane   int
	Bytes  int           // of each datagram
	Trains bool          // many are sent as one, where the host can do that
	Count  int           // 0 = no limit
	Time   time.Duration // 0 = no limit
	Window int           // datagrams that may be under way
	Await  []int         // the hosts whose echoes open the window
	Pace   time.Duration // if there is no window: between two datagrams, whatever arrives
}

// pacer decides when a flow may send. Time is in ns of any clock.
//
// At most Window datagrams are under way. When no echo has come for a while, one more is sent, whose
// echo settles all before it. So a flow continues through any loss, and does not flood a host that
// stalls. The first datagram goes alone: while the kernel asks for the receiver's address (ARP), it
// drops what exceeds a short queue. The flow's time counts from the first echo.
type pacer struct {
	flow
	begun    int64
	sent     int
	needed   int         // of them, without those that were sent only to get a last echo
	settled  int         // the first so many have arrived or are lost
	answered map[int]int // the last datagram that each host has answered
	last     int64       // when an echo or a datagram changed something
	polls    bool        // enough was sent, and only an echo is missing
	silent   int         // times in a row that patience ended

	bursts    []burst // that are not settled
	held      int64
	heldUntil int64
}

// burst is the datagrams up to a number, and the time by which the kernel had them.
type burst struct {
	number int
	at     int64
}

const (
	// firstPatience is longer than most round trips between busy hosts. It doubles while nobody
	// answers, up to mostPatience.
	firstPatience, mostPatience = int64(10 * time.Millisecond), int64(320 * time.Millisecond)
	mostSilences                = 10 // timeouts in a row that end a flow
)

func newPacer(f flow, now int64) *pacer {
	return &pacer{flow: f, begun: now, last: now, answered: map[int]int{}}
}

// answer notes that a host has heard the datagram with this number.
func (p *pacer) answer(host, number int, now int64) {
	if number > p.sent || number <= p.answered[host] {
		return
	}
	p.answered[host] = number
	least := p.sent
	for _, h := range p.Await {
		least = min(least, p.answered[h])
	}
	if least > p.settled {
		if p.settled == 0 {
			p.begun = now
		}
		p.settled, p.last, p.silent = least, now, 0
	}
	for len(p.bursts) > 0 && p.bursts[0].number <= p.settled {
		p.bursts = p.bursts[1:]
	}
}

// hold notes that the receiver had read all that had reached it, at a time after since, and that the
// first datagram that is not settled was not among them. So the network has held that datagram from
// its sending until then. A slow port holds datagrams all the time; with a slow CPU they wait in a
// host.
func (p *pacer) hold(since int64) {
	if len(p.bursts) == 0 {
		return
	}
	if from := max(p.bursts[0].at, p.heldUntil); from < since {
		p.held += since - from
		p.heldUntil = since
	}
}

// allowed returns how many datagrams may be sent now.
func (p *pacer) allowed(now int64) int {
	if p.Window == 0 {
		return min(p.Count, int((now-p.begun)/int64(p.Pace))+1) - p.sent
	}
	if p.settled < p.sent && now >= p.next() {
		if p.last, p.silent, p.polls = now, p.silent+1, p.complete(now); p.silent < mostSilences {
			return 1
		}
	}
	if p.silent >= mostSilences || p.complete(now) {
		return 0
	}
	if p.settled == 0 {
		return 1 - p.sent
	}
	room := p.Window - (p.sent - p.settled)
	if p.Count > 0 {
		room = min(room, p.Count-p.sent)
	}
	return room
}

// sends notes that n datagrams have been sent.
func (p *pacer) sends(n int, now int64) {
	if p.settled == p.sent {
		p.last = now
	}
	if p.sent += n; !p.polls {
		p.needed = p.sent
	}
	p.bursts = append(p.bursts, burst{p.sent, now})
}

// complete reports whether enough was sent.
func (p *pacer) complete(now int64) bool {
	return p.Count > 0 && p.sent >= p.Count || p.Time > 0 && p.settled > 0 && now-p.begun >= int64(p.Time)
}

// over reports whether the flow has ended.
func (p *pacer) over(now int64) bool {
	return p.silent >= mostSilences || p.complete(now) && (p.Window == 0 || p.settled >= p.needed)
}

// count returns how many datagrams of a flow that is over have arrived or are lost. Those that only
// asked for a last echo may still be under way.
func (p *pacer) count() int {
	if p.Window > 0 && p.settled >= p.needed {
		return p.settled
	}
	return p.sent
}

// next returns when the flow has something to do if no echo comes.
func (p *pacer) next() int64 {
	if p.Window == 0 {
		return p.begun + int64(p.sent)*int64(p.Pace)
	}
	return p.last + min(firstPatience<<p.silent, mostPatience)
}
