package replication_test

import (
	"math/bits"
	"slices"

	"stampede/internal/replication"
)

// An abstract group with extended virtual synchrony. It may do whatever docs/promises.md allows, and more:
// nothing here knows a network. What it keeps:
//
//   - In a regular configuration the ordered messages of each member are the beginning of one sequence.
//   - A message enters the sequence after everything that its sender had delivered, and after the
//     sender's earlier ones.
//   - Those who go together from one configuration to the next deliver the same before the transitional
//     event and the same after it; after it there may be holes and another order than elsewhere.
//   - What was accepted and not sent goes into the next configuration.
//   - Some members of a configuration may never enter it, and others go on in it.

const maxSites = 5

// sites is a set of them, as bits.
type sites uint8

func (s sites) has(i int) bool { return s&(1<<i) != 0 }
func (s sites) len() int       { return bits.OnesCount8(uint8(s)) }
func (s sites) ids() (ids []uint32) {
	for i := range maxSites {
		if s.has(i) {
			ids = append(ids, id(i))
		}
	}
	return ids
}

// each iterates over the sites in s.
func (s sites) each(yield func(int) bool) {
	for i := range maxSites {
		if s.has(i) && !yield(i) {
			return
		}
	}
}

// first returns the first site in s, or -1.
func (s sites) first() int {
	if s == 0 {
		return -1
	}
	return bits.TrailingZeros8(uint8(s))
}

func id(site int) uint32 { return uint32(site) + 1 }

func (s sites) String() (names string) {
	for i := range maxSites {
		if s.has(i) {
			names += name(i)
		}
	}
	return names
}

func name(i int) string { return string(rune('a' + i)) }

type message struct {
	from  int
	to    uint32 // 0: all
	order replication.Guarantee
	data  []byte
}

type config struct {
	id      int
	members sites
	seq     []*message           // the agreed order
	flight  [maxSites][]*message // ordered messages that have no place yet, by sender
	bag     [maxSites][]*message // unordered ones, by receiver
	cuts    map[*config]*cut
}

// A cut is what those who go together to a new configuration deliver of their old one.
type cut struct {
	upTo int        // of seq, in the regular configuration
	rest []*message // after the transitional event
}

// A processor belongs to a site, and lives until it crashes.
type processor struct {
	up   bool
	in   *config // nil: none yet
	pos  int     // in in.seq
	next *config // not nil: it has answered for that one, and does nothing until it enters it
	out  []*message
}

func (w *world) form(set sites) {
	c := &config{id: len(w.configs) + 1, members: set, cuts: map[*config]*cut{}}
	w.configs = append(w.configs, c)
	olds := map[*config]sites{}
	var order []*config
	for i := range w.n {
		if !set.has(i) {
			continue
		}
		p := &w.procs[i]
		p.next = c
		if p.in != nil {
			if olds[p.in] == 0 {
				order = append(order, p.in)
			}
			olds[p.in] |= 1 << i
		}
	}
	for _, old := range order {
		c.cuts[old] = w.cut(old, olds[old])
	}
	w.say("config %d forms of %s", c.id, set)
}

func (w *world) cut(old *config, together sites) *cut {
	k := &cut{}
	for i := range w.n {
		if together.has(i) {
			k.upTo = max(k.upTo, w.procs[i].pos)
		}
	}
	k.upTo += w.r.upTo(len(old.seq) - k.upTo)
	hole := false
	for _, m := range old.seq[k.upTo:] { // past a hole only messages of those who come along
		hole = hole || w.r.one(5)
		if !hole || together.has(m.from) {
			k.rest = append(k.rest, m)
		}
	}
	for i := range w.n { // then what nobody knows the place of, by sender
		if together.has(i) {
			k.rest = append(k.rest, old.flight[i]...)
		}
	}
	return k
}

func (w *world) enter(i int) {
	p := &w.procs[i]
	c, old := p.next, p.in
	if old != nil {
		k := c.cuts[old]
		for p.pos < k.upTo {
			w.deliver(i)
		}
		if w.weak && p.pos < len(old.seq) && w.r.one(2) {
			// The paper's 6.3 alone: each may stop at another message that the other lacks.
			w.give(i, old.seq[len(old.seq)-1])
		}
		for _, m := range old.bag[i] {
			if w.r.one(2) {
				w.give(i, m)
			}
		}
		old.bag[i] = nil
		w.hosts[i].Core.Transitional()
		for _, m := range k.rest {
			w.give(i, m)
		}
	}
	p.in, p.next, p.pos = c, nil, 0
	w.say("%s enters config %d", name(i), c.id)
	w.hosts[i].Core.Regular(w.now, replication.ConfigID{Epoch: uint64(c.id)}, c.members.ids())
	w.touched(i)
}

func (w *world) deliver(i int) {
	p := &w.procs[i]
	m := p.in.seq[p.pos]
	p.pos++
	w.give(i, m)
}

// give lets the replica of a site take a message, in parts whose length varies with the time.
func (w *world) give(i int, m *message) {
	parts := slices.Collect(slices.Chunk(m.data, 1+int(w.now%101)))
	message, rest := new(replication.Joiner).Join(parts)
	w.hosts[i].Core.Deliver(w.now, w.hosts[m.from].ID, m.order == replication.Agreed, message, rest...)
	w.touched(i)
}

// place gives the next message of a random sender its place in the order.
func (w *world) place(c *config) bool {
	live := false
	for i := range w.n {
		p := &w.procs[i]
		live = live || p.up && p.in == c && p.next == nil
	}
	if !live {
		return false
	}
	from := w.r.upTo(w.n - 1)
	for range w.n {
		if q := c.flight[from]; len(q) > 0 {
			c.seq = append(c.seq, q[0])
			c.flight[from] = q[1:]
			return true
		}
		from = (from + 1) % w.n
	}
	return false
}

// send moves the first accepted message of a processor into its configuration.
func (w *world) send(i int) bool {
	p := &w.procs[i]
	if p.in == nil || p.next != nil || len(p.out) == 0 {
		return false
	}
	m := p.out[0]
	p.out = p.out[1:]
	if m.order == replication.Agreed {
		p.in.flight[i] = append(p.in.flight[i], m)
		return true
	}
	for j := range w.n {
		if p.in.members.has(j) && (m.to == 0 || m.to == id(j)) {
			p.in.bag[j] = append(p.in.bag[j], m)
		}
	}
	return true
}

func (w *world) hear(i int) bool {
	p := &w.procs[i]
	if p.in == nil || p.next != nil || len(p.in.bag[i]) == 0 {
		return false
	}
	b := p.in.bag[i]
	j := w.r.upTo(len(b) - 1)
	if w.unheard[i] != 0 {
		j = slices.IndexFunc(b, func(m *message) bool { return !w.unheard[i].has(m.from) })
	}
	if j < 0 {
		return false
	}
	if b[j].order == replication.FIFO {
		j = slices.IndexFunc(b, func(m *message) bool { return m.order == replication.FIFO && m.from == b[j].from })
	}
	m := b[j]
	p.in.bag[i] = slices.Delete(b, j, j+1)
	w.give(i, m)
	return true
}
