package sim

import (
	"encoding/binary"
	"slices"
	"strconv"
	"time"

	"stampede/wire"
)

// maxWaiting limits the messages that wait until a processor accepts them.
const maxWaiting = 5000

// send sends messages: send 1 agreed m size 1..100 times 5 every 1ms
type send struct {
	ID        wire.ProcessorID
	Guarantee guarantee
	Label     label         `option:"*"`
	Size      span          `option:"size" range:"0..4194304"`
	Set       groupChoice   `option:"set"`
	Lent      bool          `option:"lent"`
	Times     *int          `option:"times" range:"1..1048576"` // number of messages to send, whose labels are then numbered m1, m2, …; nil = one message
	Every     time.Duration `option:"every"`
}

// guarantee is that of a message, or drawn for each.
type guarantee struct {
	wire.Guarantee
	any bool
}

func (g *guarantee) parse(p *parser) {
	i := p.oneOf("unordered", "fifo", "agreed", "safe", "any")
	g.Guarantee, g.any = wire.Guarantee(i), i == wire.NumGuarantees
}

// groupChoice is a set of groups of groupSets, or drawn for each message.
type groupChoice struct {
	set int
	any bool
}

func (c *groupChoice) parse(p *parser) {
	if c.any = p.accept("any"); !c.any {
		c.set = int(p.number("0..39"))
	}
}

// label names a message in a script.
type label string

func (l *label) parse(p *parser) {
	word := p.next()
	if *l != "" || startsWithDigit(word) {
		p.fail("unexpected %q", word)
	}
	*l = label(word)
}

func (c send) run(w *world) {
	left := 1
	if c.Times != nil {
		left = *c.Times
	}
	n := w.node(c.ID)
	n.sendsUntil = max(n.sendsUntil, w.Now+int64(left-1)*int64(c.Every))
	w.send(&source{send: c, node: n, left: left})
}

// load sends messages until converge: load 1 2 agreed size 64 rate 5000
type load struct {
	IDs       []wire.ProcessorID
	Guarantee guarantee
	Size      span `option:"size" range:"0..4194304"`
	Rate      int  `option:"rate" range:"1..10000000"` // messages per second of each processor, at random times; 0 = a flood
}

func (c load) run(w *world) {
	for _, n := range w.nodesOf(c.IDs) {
		s := &source{Guarantee: c.Guarantee, Size: c.Size, node: n}
		n.sendsUntil = never
		if c.Rate == 0 {
			n.flood = s
			w.send(s)
			continue
		}
		w.atRate(c.Rate, func() {
			s.left = 1
			w.send(s)
		})
	}
}

// atRate calls do at random times until converge, so many times a second on average.
func (w *world) atRate(rate int, do func()) {
	var next func()
	plan := func() { w.At(w.Now+int64(w.rng.ExpFloat64()*1e9)/int64(rate), next) }
	left := maxLoad
	next = func() {
		if !w.converged && left > 0 {
			left--
			do()
			plan()
		}
	}
	plan()
}

// maxLoad is the number of messages after which a load ends. The checker needs memory for each.
const maxLoad = 1 << 20

// floods reports whether the application has a further message of a flood. It has none while its processor is alone,
// because no network would limit the rate.
func (n *node) floods() bool {
	return n.flood != nil && n.session != nil && len(n.session.Members()) > 1 && len(n.record.sent) < maxLoad
}

// source sends the messages of one send command.
type source struct {
	send
	node       *node
	sent, left int
}

// send hands over the next messages of a source: one if it sends them at intervals,
// else all.
func (w *world) send(s *source) {
	n := s.node
	for s.left > 0 {
		s.left--
		s.sent++
		if n.up && !n.leaving && len(n.waiting) < maxWaiting {
			n.waiting = append(n.waiting, s.message(w))
		}
		if s.Every > 0 {
			break
		}
	}
	if s.left > 0 {
		w.At(w.Now+int64(s.Every), func() { w.send(s) })
	}
	if n.up && !n.paused {
		w.fillQueue(n)
	}
}

// message is what a processor accepted, or is to accept, from its application.
type message struct {
	due       int64 // time (ns) at which the application wanted to send it
	size      int
	guarantee wire.Guarantee
	set       int // index in groupSets of the groups to which the message is sent
	lent      bool
	label     string           // name by which the script refers to the message; "" if none
	control   []byte           // body of a control message, such as an announcement of groups; nil for application messages
	payload   []byte           // payload that a replica has supplied; nil if the payload is generated from the message's number
	to        wire.ProcessorID // processor whose replica alone handles the message; 0 = all replicas do
}

// appendPayload appends what m consists of. salt is that of the sender.
func (m *message) appendPayload(dst []byte, salt, number uint64) []byte {
	if m.payload != nil {
		return append(dst, m.payload...)
	}
	return appendPayload(dst, salt, number, m.size)
}

func (s *source) message(w *world) message {
	m := message{due: w.Now, guarantee: s.Guarantee.Guarantee, set: s.Set.set, lent: s.Lent, label: string(s.Label)}
	most := min(s.Size.max, s.node.set.Message)
	least := min(s.Size.min, most)
	m.size = int(least + w.rng.Int64N(most-least+1))
	if s.Guarantee.any {
		m.guarantee = wire.Guarantee(w.rng.IntN(wire.NumGuarantees))
	}
	if s.Set.any {
		m.set = w.rng.IntN(len(groupSets))
	}
	if m.label != "" && s.Times != nil {
		m.label += strconv.Itoa(s.sent)
	}
	return m
}

// groupSet is a set of groups and their names in a trace.
type groupSet struct {
	keys  []wire.Group
	names []string
}

// groupSets are all sets that a script can use: set k has k%7+1 groups.
var groupSets = func() (sets [40]groupSet) {
	for k := range sets {
		for g := range k%7 + 1 {
			name := "g" + strconv.Itoa(k*(g+1))
			var key wire.Group
			copy(key[:], name)
			sets[k].keys = append(sets[k].keys, key)
			sets[k].names = append(sets[k].names, name)
		}
	}
	return sets
}()

// appendPayload appends size bytes that identify a message. Even messages repeat a
// few bytes, so that they can be compressed.
func appendPayload(dst []byte, salt, number uint64, size int) []byte {
	x := splitMix(splitMix(salt) ^ number)
	step := x | 1
	if number%2 == 0 {
		step = 0
	}
	end := len(dst) + size
	for dst = slices.Grow(dst, size+8); len(dst) < end; x += step {
		dst = binary.LittleEndian.AppendUint64(dst, x)
	}
	return dst[:end]
}

// splitMix is one step of the random number generator SplitMix64.
func splitMix(x uint64) uint64 {
	x += 0x9e3779b97f4a7c15
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}
