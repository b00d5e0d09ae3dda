package sim

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

const (
	longestPause   = 100 * time.Millisecond // longest gap in deliveries that a failing link may cause, not counting network delay
	rarestMessages = 40 * time.Millisecond  // longest interval between the messages of a simulated processor that sends steadily
)

// linkGenerator writes a world in which networks fail and links are added and removed, but never all that a pair of processors has; see steady.go.
type linkGenerator struct {
	*generator
	attached map[int]uint8    // bit mask of the networks to which each processor is attached, by processor id
	faulty   map[[2]int]uint8 // bit mask of the networks that have a fault between two processors, by their ids in ascending order
	networks int
	added    map[[2]int]time.Duration // time from which a link that was added counts as attached, by processor id and network
}

// linkWorld writes the rest of such a world. Its intervals are the product's defaults for its failure timeout.
func (g *generator) linkWorld() {
	l := linkGenerator{g, map[int]uint8{}, map[[2]int]uint8{}, max(g.shape.Links, 2), map[[2]int]time.Duration{}}
	if g.shape.Links == 0 && g.chance(30) {
		l.networks = 3
	}
	g.detect = pick[time.Duration](g, 300, 300, 1000, 150, 100) * time.Millisecond
	g.delay = pick[time.Duration](g, 20, 100, 100, 500, 2000) * time.Microsecond
	g.line("set detect %v\nset beacon %v\nset join %v\nset heartbeat %[3]v", g.detect, min(g.detect/2, 150*time.Millisecond), min(g.detect/8, 20*time.Millisecond))
	g.line("set datagram 600/1472")
	g.line("set window 16/64/256")
	g.line("set history 64/256")
	l.attach()
	g.modes()
	g.maybe(30, "set seal on")
	g.maybe(20, "set poll on of ID")
	g.line("network delay %v jitter %v", g.delay, g.delay/5)
	slowest := g.delay
	if g.chance(20) {
		k, delay := g.rng.IntN(l.networks), pick[time.Duration](g, 1, 5, 10)*time.Millisecond
		g.line("on %d network delay %v", k+1, delay)
		slowest = max(slowest, delay)
	}
	g.maybe(20, "network loss 0.1%%/1%%")
	g.maybe(20, "network duplicate 1%% reorder 2%%")
	g.line("start all\nuntil all together within 1s")

	// Faults begin when all have had the time to confirm each other's links.
	begin := time.Second
	end := begin + pick[time.Duration](g, 1, 1, 1, 1, 1, 1, 1, 1, 2, 2, 2, 2, 2, 4, 4, 13)*time.Second // a link is used again after 10 s
	g.length = end + max(3*g.detect, 600*time.Millisecond)
	g.at(begin, "steady")
	l.traffic(begin)
	g.at(begin, "begin")
	for t := begin; t < end; t += g.within((end - begin) / time.Duration(pick(g, 2, 4, 16))) {
		if g.chance(25) {
			l.changeLinks(t)
		} else {
			l.changeNetwork(t)
		}
	}
	if g.chance(50) {
		l.changeMembers(begin, end)
	} else {
		// A message and then its stamp may each have to be requested three times.
		g.at(g.length, "require all counts events 0 and all counts gap %v", longestPause+rarestMessages+12*slowest)
	}
	g.at(g.length, "require all together") // the faults still last
}

// attach gives each processor its links. All have one network in common.
func (l *linkGenerator) attach() {
	common := l.rng.IntN(l.networks)
	l.line("set links %d", l.networks)
	for _, id := range l.ids {
		l.attached[id] = uint8(1<<l.networks - 1)
		if l.chance(25) {
			order := slices.DeleteFunc(l.rng.Perm(l.networks), func(k int) bool { return k != common && l.chance(25) })
			l.attached[id] = networkList(order).set()
			for i := range order {
				order[i]++
			}
			l.line("set networks %s of %d", strings.ReplaceAll(list(order), " ", ","), id)
		}
	}
}

// traffic lets at least one processor send steadily, and some others in bursts.
func (l *linkGenerator) traffic(begin time.Duration) {
	steady := l.id()
	for _, id := range l.ids {
		if every := rarestMessages / pick[time.Duration](l.generator, 4, 2, 1); id == steady || l.chance(30) {
			l.at(begin, "send %d any size 1..100/1..100/1..3000 times %d every %v", id, (l.length-begin)/every, every)
		} else if l.chance(50) {
			l.at(begin+time.Millisecond+l.within(l.length-begin), "send %d any size 1..3000 times 1/10/100", id)
		}
	}
}

// changeNetwork heals a network, or gives it a fault that leaves each pair another network.
func (l *linkGenerator) changeNetwork(t time.Duration) {
	k := l.rng.IntN(l.networks)
	if l.chance(40) {
		l.at(t, "on %d heal", k+1)
		for pair := range l.faulty {
			l.faulty[pair] &^= 1 << k
		}
		if k = l.rng.IntN(l.networks); l.chance(50) {
			return
		}
	}
	fault, hits := l.drawFault()
	var pairs [][2]int
	for i, b := range l.ids {
		for _, a := range l.ids[:i] {
			if !hits(a, b) {
				continue
			}
			if pairs = append(pairs, [2]int{a, b}); !l.hasSpare(t, a, b, k) {
				return
			}
		}
	}
	for _, pair := range pairs {
		l.faulty[pair] |= 1 << k
	}
	l.at(t, "on %d %s", k+1, fault)
}

// changeLinks gives a processor a link, or removes one that leaves each pair another network.
func (l *linkGenerator) changeLinks(t time.Duration) {
	id, k := l.id(), l.rng.IntN(l.networks)
	if l.attached[id]&(1<<k) == 0 {
		l.at(t, "on %d attach %d%s", k+1, id, pick(l.generator, "", " first"))
		l.attached[id] |= 1 << k
		l.added[[2]int{id, k}] = t + 2*l.detect
		return
	}
	if !slices.ContainsFunc(l.ids, func(other int) bool { return other != id && !l.hasSpare(t, min(id, other), max(id, other), k) }) {
		l.at(t, "on %d detach %d", k+1, id)
		l.attached[id] &^= 1 << k
	}
}

// hasSpare reports whether another network than k works between two processors, a < b, at a time.
func (l *linkGenerator) hasSpare(t time.Duration, a, b, k int) bool {
	for spare := range l.networks {
		if spare != k && l.attached[a]&l.attached[b]&^l.faulty[[2]int{a, b}]&(1<<spare) != 0 &&
			t >= max(l.added[[2]int{a, spare}], l.added[[2]int{b, spare}]) {
			return true
		}
	}
	return false
}

// drawFault returns a command, and tells between which processors it has an effect.
func (l *linkGenerator) drawFault() (fault string, hits func(a, b int) bool) {
	x, y := l.pair()
	quality := pick(l.generator, "loss 100%", "loss 5%/20%/50%/90%", "loss 5% burst 20ms", "corrupt 20%", "multicast lost", "unicast lost", "trains lost", "longest 550")
	switch l.rng.IntN(8) {
	case 0, 1:
		return fmt.Sprint("unplug ", x), func(a, b int) bool { return a == x || b == x }
	case 2:
		return "unplug all", func(int, int) bool { return true }
	case 3:
		return "network " + quality, func(int, int) bool { return true }
	case 4, 5:
		fault = fmt.Sprintf("cut %d%s%d", x, pick(l.generator, ">", "-"), y)
	default:
		fault = fmt.Sprintf("path %d>%d %s", x, y, quality)
	}
	return fault, func(a, b int) bool { return a == min(x, y) && b == max(x, y) }
}

// changeMembers writes crashes, leaves, restarts and hand-offs.
func (l *linkGenerator) changeMembers(begin, end time.Duration) {
	for again := true; again; again = l.chance(40) {
		t, id := begin+l.within(end-begin), l.id()
		l.at(t, "crash/crash/leave/restart %d", id)
		if l.chance(50) {
			l.at(t+l.within(end-t), "start %d", id)
		}
		if a, b := l.pair(); l.chance(30) {
			l.at(begin+l.within(end-begin), "handoff %d to %d", a, b)
		}
	}
}
