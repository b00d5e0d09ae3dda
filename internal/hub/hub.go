// Package hub is a network in memory, for tests. Processors of package evs run on it unchanged,
// also with the clock of a testing/synctest bubble:
//
//	h := new(hub.Hub)                               // loses nothing
//	evs.New(evs.Config{ID: 1, Network: h.Open(address1, nil)})
//	evs.New(evs.Config{ID: 2, Network: h.Open(address2, nil)})
//
// Hub.Carry can lose, delay, change and repeat datagrams. A port can have several links: see Port.SetLinks.
package hub

import (
	"cmp"
	"math"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"stampede/batch"
	"stampede/sock"
)

const (
	datagramBytes = 1400
	maxQueue      = 4096 // limit of datagrams that wait at a simulated port; further ones are dropped
	never         = math.MaxInt64 / 2
)

// Hub connects ports. The zero value is ready for use.
type Hub struct {
	// Carry is called for each datagram on its way from one port to another. It calls Deliver for
	// what arrives. Nil: every datagram arrives at once. It must be set before the first datagram.
	Carry func(from, to netip.AddrPort, datagram []byte)

	mu    sync.Mutex
	ports []*Port // open ports of the simulated network, sorted by address
}

// Port is the evs.Network of one processor.
//
// The processor's loop reacts to an event some time later. An event is an arrival, a deadline or a
// call of Wake:
//
//	event ──reaction──> pass ...... event ──reaction──> pass
//
// This makes runs in a synctest bubble repeatable. There, time goes on only when all goroutines
// wait. So the program has done all that it does at the time of an event before the loop looks,
// whichever goroutine is faster.
type Port struct {
	hub     *Hub
	address netip.AddrPort
	react   func() time.Duration
	waited  bool // whether Wait has returned since the last Receive; only the processor's loop uses it

	// One of these fires when the current call of Wait must return. A single timer would be moved forward for each
	// datagram, after which Go sorts all timers of the program again.
	atDeadline, atEvent *time.Timer
	// due takes their place if Wait must return at once. In a synctest bubble, timers that expire as they are set crash
	// the race detector (https://go.dev/issue/78156).
	due chan struct{}

	// Under hub.mu, times in ns since 1970:
	links   []netip.AddrPort // the port's address on each link; an invalid address means that the link is closed
	peers   []netip.AddrPort // destinations of a datagram that is sent to all; nil = all ports of the simulated network
	queue   []arrival        // datagrams that have not been received yet, sorted by arrival time
	waiting bool             // whether the processor's loop is blocked in Wait
	began   int64            // time at which the latest call of Wait began, in Unix ns; 0 before the first
	until   int64            // deadline of the current call of Wait, in Unix ns
	delay   int64            // simulated reaction time in ns, from the event that ends a Wait until Wait returns
	woken   int64            // time of the first call of Wake since Wait last returned, in Unix ns; the constant never if none
	resumes int64            // time until which the processor is paused, in Unix ns
	ends    int64            // time for which the return of the current Wait is scheduled, in Unix ns
	err     error            // reason why the port was closed or broken; nil while it works
}

// arrival is a datagram that arrives at a time.
type arrival struct {
	batch.Received
	at int64
}

// Open connects a port. If there is one with this address, the new one replaces it. react returns the
// time until the processor's loop reacts to the next event; nil: it reacts at once.
func (h *Hub) Open(address netip.AddrPort, react func() time.Duration) *Port {
	if react == nil {
		react = func() time.Duration { return 0 }
	}
	p := &Port{hub: h, address: address, links: []netip.AddrPort{address}, react: react, woken: never}
	p.atDeadline, p.atEvent, p.due = time.NewTimer(never), time.NewTimer(never), make(chan struct{}, 1)
	h.mu.Lock()
	defer h.mu.Unlock()
	if i, found := h.find(address); found {
		h.ports[i] = p
	} else {
		h.ports = slices.Insert(h.ports, i, p)
	}
	return p
}

// find returns the place of a port in h.ports. The caller holds h.mu.
func (h *Hub) find(address netip.AddrPort) (int, bool) {
	return slices.BinarySearchFunc(h.ports, address, func(p *Port, a netip.AddrPort) int { return p.address.Compare(a) })
}

// Deliver lets a datagram arrive at a port after some time. Any goroutine may call it.
func (h *Hub) Deliver(from, to netip.AddrPort, datagram []byte, delay time.Duration) {
	h.mu.Lock()
	defer h.mu.Unlock()
	i, found := h.find(to)
	if !found {
		i = slices.IndexFunc(h.ports, func(p *Port) bool { return slices.Contains(p.links, to) })
	}
	if i < 0 {
		return
	}
	p := h.ports[i]
	link := slices.Index(p.links, to)
	if link < 0 || p.err != nil || len(p.queue) >= maxQueue {
		return
	}
	// Each has its own copy, because a processor opens sealed datagrams in their memory.
	a := arrival{batch.Received{Bytes: slices.Clone(datagram), From: from, Link: uint8(link)}, time.Now().Add(delay).UnixNano()}
	k, _ := slices.BinarySearchFunc(p.queue, a, func(x, a arrival) int {
		return cmp.Or(cmp.Compare(x.at, a.at), x.From.Compare(a.From), -1) // after those of the same sender and time
	})
	p.queue = slices.Insert(p.queue, k, a)
	p.plan()
}

// Simulated tells package evs that a goroutine that spins would stop the time.
func (p *Port) Simulated() {}

// Send implements evs.Network.
func (p *Port) Send(b *batch.SendBatch) error {
	var parts [][]byte
	for i := range b.Trains {
		t := &b.Trains[i]
		from, to := p.way(t)
		for k := range t.Count {
			parts = b.Datagram(t, k, parts[:0])
			datagram := slices.Concat(parts...)
			for _, a := range to {
				if a != from && from.IsValid() {
					p.hub.carry(from, a, datagram)
				}
			}
		}
	}
	return nil
}

// way returns the source and the destinations of a train. Multicast reaches the link with the same
// number at all ports.
func (p *Port) way(t *batch.Train) (from netip.AddrPort, to []netip.AddrPort) {
	p.hub.mu.Lock()
	defer p.hub.mu.Unlock()
	if from = p.links[t.Link]; t.To.IsValid() {
		return from, []netip.AddrPort{t.To}
	} else if p.peers != nil {
		return from, p.peers
	}
	for _, q := range p.hub.ports {
		if int(t.Link) < len(q.links) && q.links[t.Link].IsValid() {
			to = append(to, q.links[t.Link])
		}
	}
	return from, to
}

func (h *Hub) carry(from, to netip.AddrPort, datagram []byte) {
	if h.Carry == nil {
		h.Deliver(from, to, datagram, 0)
	} else {
		h.Carry(from, to, datagram)
	}
}

// Receive implements evs.Network.
func (p *Port) Receive(dst []batch.Received) (int, error) {
	if !p.waited {
		p.Wait(0) // every pass comes after a wait
	}
	p.waited = false
	p.hub.mu.Lock()
	defer p.hub.mu.Unlock()
	if p.err != nil {
		return 0, p.err
	}
	n, now := 0, time.Now().UnixNano()
	for n < min(len(dst), len(p.queue)) && p.queue[n].at <= now {
		dst[n] = p.queue[n].Received
		dst[n].Time = p.queue[n].at
		n++
	}
	p.queue = slices.Delete(p.queue, 0, n) // keeps the memory for the next arrivals
	return n, nil
}

// Wait implements evs.Network.
func (p *Port) Wait(d time.Duration) error {
	p.hub.mu.Lock()
	p.waiting, p.began, p.delay, p.ends = true, time.Now().UnixNano(), int64(p.react()), 0
	p.until = never
	if d >= 0 {
		p.until = p.began + int64(d)
	}
	p.plan()
	p.hub.mu.Unlock()
	select {
	case <-p.atDeadline.C:
	case <-p.atEvent.C:
	case <-p.due:
	}
	p.hub.mu.Lock()
	p.waiting, p.woken = false, never
	p.hub.mu.Unlock()
	p.waited = true
	return nil
}

// plan sets the timer for the end of the present Wait. The caller holds hub.mu.
func (p *Port) plan() {
	if !p.waiting {
		return
	}
	event := min(p.until, p.woken)
	if len(p.queue) > 0 {
		event = min(event, p.queue[0].at)
	}
	if end := max(event, p.began, p.resumes) + p.delay; end != p.ends {
		p.ends = end
		timer, other := p.atEvent, p.atDeadline
		if event == p.until {
			timer, other = other, timer
		}
		other.Stop()
		select {
		case <-p.due:
		default:
		}
		if d := time.Duration(end - time.Now().UnixNano()); d > 0 {
			timer.Reset(d)
		} else {
			timer.Stop()
			p.due <- struct{}{}
		}
	}
}

// Wake implements evs.Network.
func (p *Port) Wake() {
	p.hub.mu.Lock()
	defer p.hub.mu.Unlock()
	p.woken = min(p.woken, time.Now().UnixNano())
	p.plan()
}

// Pause keeps the processor from doing anything for some time. What arrives meanwhile waits.
func (p *Port) Pause(d time.Duration) {
	p.hub.mu.Lock()
	defer p.hub.mu.Unlock()
	p.resumes = time.Now().Add(d).UnixNano()
	p.plan()
}

// Break ends the port. The processor's next pass fails for the given reason.
func (p *Port) Break(reason error) {
	p.hub.mu.Lock()
	defer p.hub.mu.Unlock()
	if p.err == nil {
		p.err, p.queue, p.resumes, p.woken = reason, nil, 0, time.Now().UnixNano()
		p.plan()
	}
}

// InUse reports whether a processor has begun to use the port, and has not ended.
func (p *Port) InUse() bool {
	p.hub.mu.Lock()
	defer p.hub.mu.Unlock()
	return p.began != 0 && p.err == nil
}

// SetPeers implements evs.Network.
func (p *Port) SetPeers(peers []netip.AddrPort) {
	p.hub.mu.Lock()
	defer p.hub.mu.Unlock()
	p.peers = append([]netip.AddrPort{}, peers...)
}

// Info implements evs.Network.
func (p *Port) Info() sock.Info {
	return sock.Info{
		Local: p.address, Loopback: true, Peers: 1, DatagramBytes: datagramBytes, MaxSegments: batch.MaxSegments, MaxTrainBytes: batch.MaxTrainBytes,
		ReceiveBufferBytes: maxQueue * datagramBytes, Charge: sock.Charge{Small: datagramBytes, Datagram: datagramBytes},
	}
}

// SetLinks sets the port's address on each link; an invalid one closes the link. The number of links
// must not change after evs.New.
func (p *Port) SetLinks(addresses ...netip.AddrPort) {
	p.hub.mu.Lock()
	defer p.hub.mu.Unlock()
	p.links = slices.Clone(addresses)
}

// Links implements evs.LinkedNetwork.
func (p *Port) Links() (all []sock.LinkInfo) {
	p.hub.mu.Lock()
	defer p.hub.mu.Unlock()
	for _, a := range p.links {
		k := sock.LinkInfo{Info: p.Info()}
		if k.Local = a; !a.IsValid() {
			k.Err = net.ErrClosed
		}
		all = append(all, k)
	}
	return all
}

// LinkTo implements evs.LinkedNetwork. The network of a link is the first 24 bits of its address.
func (p *Port) LinkTo(to netip.Addr) (int, bool) {
	i := slices.IndexFunc(p.Links(), func(k sock.LinkInfo) bool { return netip.PrefixFrom(k.Local.Addr(), 24).Contains(to) })
	return max(i, 0), i >= 0
}

// CheckLinks implements evs.LinkedNetwork. Only SetLinks changes the links.
func (p *Port) CheckLinks() {}

// Close implements evs.Network.
func (p *Port) Close() error {
	p.Break(net.ErrClosed)
	p.hub.mu.Lock()
	defer p.hub.mu.Unlock()
	if i, found := p.hub.find(p.address); found && p.hub.ports[i] == p {
		p.hub.ports = slices.Delete(p.hub.ports, i, i+1)
	}
	return nil
}
