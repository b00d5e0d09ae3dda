package sim

import "time"

// This file has the ordinary reasons for loss that look like a fault of the path: a bottleneck
// that drops long datagrams sooner than short ones, and loss that comes in bursts.

// loses reports whether a path of a quality loses a datagram to r by chance or to congestion. If not,
// wait is how long the datagram is queued.
func (w *world) loses(l *path, q *quality, r *node, p *parcel) (wait int64, lost bool) {
	if w.chance(q.Loss) {
		if q.Burst > 0 && w.Now >= l.burstEnd {
			l.burstEnd = w.Now + w.rng.Int64N(int64(q.Burst))
		}
		return 0, true
	}
	if w.Now < l.burstEnd {
		return 0, true
	}
	if q.Rate == 0 || p.from == r {
		return 0, false
	}
	port := &p.net.ports[r.i]
	duration := func(bytes int64) int64 { return bytes * 8_000_000 / q.Rate }
	wait = max(port.busyUntil-w.Now, 0) + duration(int64(len(p.b)))
	if wait > duration(q.Queue) {
		w.coverage.Congested++
		return 0, true
	}
	port.busyUntil = w.Now + wait
	if q.Policer {
		wait = 0
	}
	return wait, false
}

// congestion writes a bottleneck, bursts of loss or strong jitter, and long messages that meet them.
// A queue has room for the longest datagram, and delays it by at most a quarter of the failure timeout.
func (g *generator) congestion() {
	t, where := g.time()/2, "network"
	if a, b := g.pair(); g.chance(50) {
		where = g.draw("path %d>%d", a, b)
	}
	switch queue := pick(g, 2000, 5000, 30000); g.rng.IntN(4) {
	case 0:
		g.at(t, "%s loss 1%%/5%% burst %v", where, g.detect/time.Duration(pick(g, 10, 50)))
	case 1:
		g.at(t, "%s jitter %v reorder 20%%/50%%", where, g.detect/time.Duration(pick(g, 8, 20)))
	default:
		drain := g.detect / time.Duration(pick(g, 4, 10, 50))
		g.at(t, "%s rate %d queue %d excess queued/queued/policed", where, 1+int64(queue)*8_000_000/int64(drain), queue)
	}
	for range 1 + g.rng.IntN(3) {
		g.at(t, "send ID agreed size 300/2000 times %d", 10+g.rng.IntN(60))
	}
}
