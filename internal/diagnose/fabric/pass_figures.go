package fabric

import (
	"context"
	"net/netip"
	"slices"
	"time"

	"stampede/internal/diagnose/probe"
)

// The tests in this file give figures that people know from other tools. They are not judged.

// latency measures round trips of short datagrams, first alone and then while all other hosts flood.
// As in GPCNeT, a fifth of the hosts measures at a time, and does not flood.
func (p *pass) latency(ctx context.Context) error {
	const idleTime, loadedTime = 50 * time.Millisecond, 200 * time.Millisecond
	n := len(p.members)
	groups := min(5, n/2)
	for group := range groups {
		p.say("latency, group %d of %d", group+1, groups)
		var measuring, flooding []int
		for host := range n {
			if host%groups == group {
				measuring = append(measuring, host)
			} else {
				flooding = append(flooding, host)
			}
		}
		var idle, loaded, floods []task
		for i, from := range measuring {
			if to := measuring[(i+1)%len(measuring)]; p.works(from, to) {
				idle = append(idle, task{LatencyIdle, from, to, flow{Bytes: probe.HeaderBytes, Window: 1, Time: idleTime}})
				loaded = append(loaded, task{LatencyLoaded, from, to, flow{Bytes: probe.HeaderBytes, Window: 1, Time: loadedTime}})
			}
		}
		for i, from := range flooding { // to the far half, which crosses the uplinks
			floods = append(floods, p.flood(UnicastTrains, from, flooding[(i+len(flooding)/2)%len(flooding)], loadedTime)...)
		}
		if err := p.measure(ctx, idle, 0); err != nil {
			return err
		}
		if floods == nil {
			continue
		}
		r, err := p.round(ctx, append(loaded, floods...), 0)
		if err != nil {
			return err
		}
		r.flows = r.flows[:len(loaded)]
		r.record(p.result)
	}
	return nil
}

// tcp measures one stream and many from each host to both of its neighbours, so that the neighbour
// of a slow host has a fast partner, too.
func (p *pass) tcp(ctx context.Context) error {
	if p.Streams == 0 {
		return nil
	}
	p.result.Streams = p.Streams
	var links [][2]int
	for from := range p.members {
		if to, ok := p.next(from); ok && !slices.Contains(links, [2]int{from, to}) {
			links = append(links, [2]int{from, to}, [2]int{to, from})
		}
	}
	for len(links) > 0 {
		p.say("TCP, %d links left", len(links))
		// A host is in one link at a time: its acknowledgements would wait behind its own data.
		targets, busy := map[int]int{}, map[int]bool{}
		links = slices.DeleteFunc(links, func(l [2]int) bool {
			if busy[l[0]] || busy[l[1]] {
				return false
			}
			targets[l[0]], busy[l[0]], busy[l[1]] = l[1], true, true
			return true
		})
		if err := p.stream(ctx, TCPOne, 1, targets); err != nil {
			return err
		}
		if err := p.stream(ctx, TCPMany, p.Streams, targets); err != nil {
			return err
		}
	}
	return sleep(ctx, lateness) // the queues empty
}

// stream lets hosts send to their targets. It removes those that cannot.
func (p *pass) stream(ctx context.Context, test Test, count int, targets map[int]int) error {
	reports, err := p.ask(ctx, func(from int) *order {
		if to, ok := targets[from]; ok {
			return &order{Streams: &streams{netip.AddrPortFrom(p.members[to].Address.Addr(), p.ports.TCP), count}}
		}
		return nil
	})
	if err != nil {
		return err
	}
	for from, to := range targets {
		p.result.add(test, from, to, reports[from].Streamed)
		if reports[from].Streamed.Received == 0 {
			delete(targets, from)
		}
	}
	return nil
}
