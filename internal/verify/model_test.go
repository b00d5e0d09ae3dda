package verify

import (
	"cmp"
	"maps"
	"math/big"
	"math/bits"
	"math/rand/v2"
	"slices"

	"stampede/internal/verify/trace"
)

// world is an abstract group of processors without datagrams and clocks. It has streams
// of messages, an agreed order, and attempts to form a new configuration, all at
// random. By construction its traces keep every promise. They contain partial installs,
// obligations to deliver safe messages, truncated traces, and the exception to the
// agreed order.
type world struct {
	rng   *rand.Rand
	lives []*worldLife // also those that ended
	epoch uint64
	exact bool // crashed lives have complete traces

	// Chosen once for each world:
	arrivals, learns, attempts int    // percent
	deaf                       int    // percent of the sequencer's elements that are lost
	unheard                    uint32 // only the sequencer receives the stream of this processor

	mutant string // the rule that this world breaks, see mutants
}

// worldMessage is a message in a stream or in a queue.
type worldMessage struct {
	trace.Message
	guarantee trace.Guarantee
}

// worldItem is an element of a stream: a message or nothing. An element of the
// sequencer's stream also has stamps: elements of other streams that come before it in
// the agreed order.
type worldItem struct {
	message *worldMessage
	stamps  []slot
}

// slot identifies an element of a stream.
type slot struct {
	id uint32 // whose stream
	at int
}

// slotSet is a set of slots. It has a bit for each, because worlds would spend most of their time in a map.
type slotSet struct{ bits big.Int }

// bit returns the index of the slot in a slotSet. The ids in worlds are below 8.
func (p slot) bit() int { return 8*p.at + int(p.id) }

func (s *slotSet) has(p slot) bool   { return s.bits.Bit(p.bit()) == 1 }
func (s *slotSet) add(p slot)        { s.bits.SetBit(&s.bits, p.bit(), 1) }
func (s *slotSet) remove(p slot)     { s.bits.SetBit(&s.bits, p.bit(), 0) }
func (s *slotSet) addAll(o *slotSet) { s.bits.Or(&s.bits, &o.bits) }

func (s *slotSet) clone() *slotSet {
	c := new(slotSet)
	c.addAll(s)
	return c
}

func (s *slotSet) len() (n int) {
	for _, word := range s.bits.Bits() {
		n += bits.OnesCount(uint(word))
	}
	return n
}

type worldConfig struct {
	id      trace.Config
	members []*worldLife
	streams map[uint32][]worldItem
	stamped map[uint32]int // elements stamped by the sequencer, which has the lowest id
	mutant  string
}

type worldLife struct {
	who     trace.Processor
	alive   bool
	running bool
	part    int // side of the network partition
	number  uint64
	queue   []*worldMessage // not yet in the stream
	events  []trace.Event
	attempt *attempt // if not nil, the life neither sends nor delivers
	obliged map[uint32]bool
	config  *worldConfig
	holds   *slotSet
	done    map[*worldMessage]bool // delivered in config
	walked  int                    // length of the order that was passed
	acked   int                    // result of aru when it answered an attempt
	stable  int                    // length of the order that all are known to hold
}

// attempt is a proposal of a new configuration and the answers to it.
type attempt struct {
	to     *worldConfig
	states map[*worldLife]*state
	held   map[*worldLife]bool
	mutant string
}

// state is an answer to a proposal: what a life knows of its old configuration.
type state struct {
	config  *worldConfig
	holds   *slotSet
	stable  int
	obliged map[uint32]bool
}

func newWorld(seed uint64, mutant string) *world {
	w := &world{rng: rand.New(rand.NewPCG(seed, 0)), mutant: mutant}
	w.exact = w.chance(50)
	for _, p := range []*int{&w.arrivals, &w.learns, &w.attempts, &w.deaf} {
		*p = w.rng.IntN(100)
	}
	if w.chance(70) {
		w.attempts /= 15 // most time is spent in configurations
	}
	w.unheard = uint32(w.rng.IntN(10))
	for id := range 1 + max(w.rng.IntN(5), w.rng.IntN(5)) {
		w.start(uint32(id+1), 1)
	}
	if w.chance(80) {
		w.propose(w.alive(), true)
		for range 2 {
			for _, l := range w.alive() {
				w.recover(l)
			}
		}
	}
	return w
}

func (w *world) chance(percent int) bool { return w.rng.IntN(100) < percent }

func pick[T any](w *world, list []T) T { return list[w.rng.IntN(len(list))] }

func (w *world) start(id uint32, incarnation uint64) {
	l := &worldLife{who: trace.Processor{ID: id, Incarnation: incarnation}, alive: true, holds: new(slotSet), obliged: map[uint32]bool{}}
	l.record(trace.Event{Kind: trace.Start})
	w.lives = append(w.lives, l)
}

func (w *world) alive() (lives []*worldLife) {
	for _, l := range w.lives {
		if l.alive {
			lives = append(lives, l)
		}
	}
	return lives
}

// run does random steps. In some worlds it then ends all faults.
func (w *world) run(steps int) {
	for range steps {
		w.step()
	}
	if w.chance(60) {
		w.settle()
	}
}

func (w *world) step() {
	alive := w.alive()
	if len(alive) == 0 {
		l := pick(w, w.lives)
		w.restart(l.who.ID)
		return
	}
	l := pick(w, alive)
	switch n := w.rng.IntN(1000); {
	case n < 150:
		for range 1 + w.rng.IntN(3) {
			w.send(l)
		}
	case n < 250:
		w.flush(l)
	case n < 250+3*w.arrivals:
		w.arrive(l)
	case n < 600:
		w.stamp(l)
		w.deliver(l)
	case n < 600+w.learns:
		w.learn(l)
	case n < 800:
		w.deliver(l)
	case n < 800+w.attempts:
		w.propose(w.group(l), false)
	case n < 985:
		w.recover(l)
	case n < 990:
		w.crash(l)
	case n < 993:
		l.part = w.rng.IntN(2)
	case n < 994:
		l.record(trace.Event{Kind: trace.Leave})
		l.alive = false
	default:
		w.restart(pick(w, w.lives).who.ID)
	}
}

// restart begins another life of a processor that is down.
func (w *world) restart(id uint32) {
	var last uint64
	for _, l := range w.lives {
		if l.who.ID == id {
			if l.alive {
				return
			}
			last = max(last, l.who.Incarnation)
		}
	}
	w.start(id, last+1)
}

// crash ends a life. Its trace can lack the last events, but no sends.
func (w *world) crash(l *worldLife) {
	l.alive = false
	if w.exact {
		return
	}
	kept := len(l.events)
	for n := w.rng.IntN(6); n > 0 && kept > 1 && l.events[kept-1].Kind != trace.Send; n-- {
		kept--
	}
	l.events = l.events[:kept]
}

func (l *worldLife) record(e trace.Event) {
	e.Who, e.Time = l.who, int64(len(l.events)+1)
	l.events = append(l.events, e)
}

func (w *world) send(l *worldLife) {
	l.number++
	m := &worldMessage{trace.Message{Sender: l.who, Number: l.number}, trace.Guarantee(w.rng.IntN(4))}
	l.record(trace.Event{Kind: trace.Send, Message: m.Message, Guarantee: m.guarantee, Groups: []string{"g"}})
	l.queue = append(l.queue, m)
}

// flush moves queued messages into the stream. Unordered ones can overtake others.
func (w *world) flush(l *worldLife) {
	if l.config == nil || l.attempt != nil && w.mutant != "send after the answer" {
		return
	}
	for n := w.rng.IntN(6); n > 0 && len(l.queue) > 0; n-- {
		i := 0
		if j := w.rng.IntN(len(l.queue)); l.queue[j].guarantee == trace.Unordered {
			i = j
		}
		item := worldItem{message: l.queue[i]}
		l.queue = slices.Delete(l.queue, i, i+1)
		if l.sequencer() && w.chance(50) {
			item.stamps = w.newStamps(l)
		}
		l.append(item)
	}
}

func (l *worldLife) sequencer() bool { return l.config != nil && l.config.members[0] == l }

func (l *worldLife) append(item worldItem) {
	l.holds.add(slot{l.who.ID, len(l.config.streams[l.who.ID])})
	l.config.streams[l.who.ID] = append(l.config.streams[l.who.ID], item)
}

// stamp gives a place in the order to everything that the sequencer has without a gap.
func (w *world) stamp(l *worldLife) {
	if l.config == nil || l.attempt != nil || !l.sequencer() {
		return
	}
	if stamps := w.newStamps(l); len(stamps) > 0 {
		l.append(worldItem{stamps: stamps})
	}
}

func (w *world) newStamps(l *worldLife) (stamps []slot) {
	others := l.config.members[1:]
	for _, i := range w.rng.Perm(len(others)) {
		id := others[i].who.ID
		for n := w.rng.IntN(4); n > 0 && l.holds.has(slot{id, l.config.stamped[id]}); n-- {
			stamps = append(stamps, slot{id, l.config.stamped[id]})
			l.config.stamped[id]++
		}
	}
	return stamps
}

// arrive delivers a few elements of streams to a life, mostly the next ones.
func (w *world) arrive(l *worldLife) {
	if l.config == nil || l.attempt != nil && w.mutant != "late datagrams count" {
		return
	}
	for range 1 + w.rng.IntN(6) {
		from := pick(w, l.config.members)
		if from.sequencer() && w.chance(w.deaf) || from.who.ID == w.unheard && !l.sequencer() {
			continue
		}
		id := from.who.ID
		var missing []slot
		for at := range l.config.streams[id] {
			if p := (slot{id, at}); !l.holds.has(p) && w.reachable(l, p) {
				missing = append(missing, p)
			}
		}
		if len(missing) > 0 {
			p := missing[0]
			if w.chance(20) {
				p = pick(w, missing)
			}
			l.holds.add(p)
		}
	}
}

func (w *world) reachable(l *worldLife, p slot) bool {
	return slices.ContainsFunc(w.lives, func(o *worldLife) bool {
		return o.alive && o.part == l.part && o.config == l.config && o.holds.has(p)
	})
}

// walk calls f with the agreed order, as far as holds contains the stamps that define
// it. It stops when f returns false.
func (c *worldConfig) walk(holds *slotSet, f func(p slot) bool) {
	seq := c.members[0].who.ID
	for at, item := range c.streams[seq] {
		if !holds.has(slot{seq, at}) {
			if c.mutant == "walk past the end" {
				continue
			}
			return
		}
		for _, p := range item.stamps {
			if !f(p) {
				return
			}
		}
		if !f(slot{seq, at}) {
			return
		}
	}
}

// aru returns the length of the part of the order that a life holds without a gap.
func (l *worldLife) aru(c *worldConfig) (n int) {
	if l.attempt != nil {
		return l.acked
	}
	c.walk(l.holds, func(p slot) bool {
		if !l.holds.has(p) {
			return false
		}
		n++
		return true
	})
	return n
}

// learn updates how much of the order a life knows to be held by all members.
func (w *world) learn(l *worldLife) {
	if l.config == nil || l.attempt != nil {
		return
	}
	least := l.aru(l.config)
	for _, m := range l.config.members {
		if m.config != l.config { // it never entered the configuration, or left it: it sends no acknowledgements
			if w.mutant == "a member that was not heard does not count" {
				continue
			}
			return
		}
		least = min(least, m.aru(l.config))
	}
	l.stable = max(l.stable, least)
}

func (w *world) deliver(l *worldLife) {
	if l.config == nil || l.attempt != nil {
		return
	}
	w.early(l, l.holds, w.chance(30))
	stable := l.stable
	if w.mutant == "safe is delivered as agreed" {
		stable = 1 << 30
	}
	l.regularWalk(w, l.holds, stable)
}

// early delivers unordered and FIFO messages that are ready, all or some of them.
func (w *world) early(l *worldLife, holds *slotSet, some bool) {
	members := slices.Clone(l.config.members)
	w.rng.Shuffle(len(members), func(i, j int) { members[i], members[j] = members[j], members[i] })
	for _, m := range members {
		for at, item := range l.config.streams[m.who.ID] {
			if item.message != nil && item.message.guarantee <= trace.FIFO && holds.has(slot{m.who.ID, at}) &&
				(l.inTurn(slot{m.who.ID, at}) || w.mutant == "FIFO as unordered") && !(some && w.chance(50)) {
				l.hand(w, item.message)
			}
		}
	}
}

// inTurn reports whether a message can be delivered before its place in the order: it
// is unordered, or all earlier messages of its stream that are FIFO or stronger are
// delivered.
func (l *worldLife) inTurn(p slot) bool {
	stream := l.config.streams[p.id]
	if stream[p.at].message.guarantee == trace.Unordered {
		return true
	}
	for _, item := range stream[:p.at] {
		if m := item.message; m != nil && m.guarantee >= trace.FIFO && !l.done[m] {
			return false
		}
	}
	return true
}

// hand delivers a message unless it is already delivered.
func (l *worldLife) hand(w *world, m *worldMessage) {
	if l.done[m] && !(w.mutant == "deliver twice" && w.chance(2)) || w.mutant == "lose a delivery" && w.chance(1) {
		return
	}
	l.done[m] = true
	l.record(trace.Event{Kind: trace.Deliver, Message: m.Message, Guarantee: m.guarantee, Groups: []string{"g"}, Config: l.config.id})
}

// regularWalk delivers ordered messages up to a gap or a message that is not yet safe.
func (l *worldLife) regularWalk(w *world, holds *slotSet, stable int) {
	n := 0
	l.config.walk(holds, func(p slot) bool {
		n++
		if n <= l.walked {
			return true
		}
		m := l.config.streams[p.id][p.at].message
		if !holds.has(p) && w.mutant == "deliver past a hole" {
			return true
		}
		if !holds.has(p) || m != nil && m.guarantee == trace.Safe && n > stable {
			return false
		}
		if m != nil {
			l.hand(w, m)
		}
		l.walked = n
		return true
	})
}

// group chooses the lives that try to form a configuration with l.
func (w *world) group(l *worldLife) (group []*worldLife) {
	share := pick(w, []int{0, 30, 60, 90, 100})
	for _, o := range w.alive() {
		if o == l || o.part == l.part && w.chance(share) {
			group = append(group, o)
		}
	}
	return group
}

// propose begins an attempt and collects the answers. Lives that have not yet answered
// continue to send and deliver.
func (w *world) propose(group []*worldLife, calm bool) *attempt {
	slices.SortFunc(group, func(a, b *worldLife) int { return cmp.Compare(a.who.ID, b.who.ID) })
	if w.mutant != "reuse a configuration id" || w.epoch == 0 || w.chance(80) {
		w.epoch++
	}
	a := &attempt{
		to: &worldConfig{
			id: trace.Config{Epoch: w.epoch, Rep: group[0].who.ID}, members: group,
			streams: map[uint32][]worldItem{}, stamped: map[uint32]int{}, mutant: w.mutant,
		},
		states: map[*worldLife]*state{}, held: map[*worldLife]bool{}, mutant: w.mutant,
	}
	for _, i := range w.rng.Perm(len(group)) {
		l := group[i]
		for !calm && w.chance(70) {
			o := pick(w, group)
			pick(w, []func(*worldLife){w.send, w.flush, w.arrive, w.stamp, w.learn, w.deliver})(o)
		}
		if l.attempt == nil && l.config != nil {
			l.acked = l.aru(l.config)
		}
		l.attempt = a
		if w.mutant == "an attempt that failed clears obligations" {
			clear(l.obliged)
		}
		a.states[l] = &state{l.config, l.holds.clone(), l.stable, maps.Clone(l.obliged)}
	}
	return a
}

// recover gives a life what the others of its old configuration hold. When all have
// that, the life installs the new configuration.
func (w *world) recover(l *worldLife) {
	a := l.attempt
	switch {
	case a == nil:
	case !a.held[l]:
		along, union, _, obliged := a.together(l)
		a.held[l] = true
		l.holds = union
		for _, o := range along {
			l.obliged[o.who.ID] = true
		}
		if w.mutant != "obliged to those of the attempt only" {
			maps.Copy(l.obliged, obliged)
		}
	case len(a.held) == len(a.to.members):
		w.install(l)
	}
}

// together combines the answers of all who come from the configuration of l.
func (a *attempt) together(l *worldLife) (along []*worldLife, union *slotSet, stable int, obliged map[uint32]bool) {
	union, obliged = new(slotSet), map[uint32]bool{}
	if l.config == nil {
		return nil, union, 0, obliged
	}
	for _, o := range a.to.members {
		if s := a.states[o]; s.config == l.config {
			along = append(along, o)
			union.addAll(s.holds)
			if a.mutant != "no obligations" {
				maps.Copy(obliged, s.obliged)
			}
			obliged[o.who.ID] = true
			stable = max(stable, s.stable)
		}
	}
	if len(along) == len(l.config.members) || a.mutant == "all is stable at a transition" {
		stable = 1 << 30
	}
	return along, union, stable, obliged
}

// install delivers what is left of the old configuration and enters the new one. Some
// lives crash in the middle of it.
func (w *world) install(l *worldLife) {
	a, old := l.attempt, l.config
	begin := len(l.events)
	along, union, stable, obliged := a.together(l)
	w.mutateUnion(l, union)
	if old != nil {
		for before := -1; before != len(l.events); {
			before = len(l.events)
			if w.mutant != "early messages wait for the transition" || w.chance(50) {
				w.early(l, union, false)
			}
			l.regularWalk(w, union, stable)
		}
		if w.mutant != "skip the transitional event" {
			l.record(trace.Event{
				Kind: trace.Change, View: trace.Transitional, Config: a.to.id, From: old.id,
				Members: ids(along), Left: minus(ids(old.members), ids(along)),
			})
		}
		w.transition(l, union, obliged)
	}
	change := trace.Event{
		Kind: trace.Change, View: trace.Regular, Config: a.to.id, From: from(old),
		Members: ids(a.to.members), Left: notIn(old, a.to), Joined: minus(ids(a.to.members), ids(along)),
	}
	if old != nil && w.mutant == "a restart is not noticed" {
		change.Left = minus(ids(old.members), ids(a.to.members))
	}
	if old != nil && w.mutant == "joined is told from the old members" {
		change.Joined = minus(ids(a.to.members), ids(old.members))
	}
	l.record(change)
	l.config, l.attempt, l.walked, l.stable = a.to, nil, 0, 0
	l.holds, l.done, l.obliged = new(slotSet), map[*worldMessage]bool{}, map[uint32]bool{}
	if w.chance(4) {
		l.alive = false
		l.events = l.events[:begin+w.rng.IntN(len(l.events)-begin+1)]
	}
}

// mutateUnion falsifies what a life knows of the messages that others hold.
func (w *world) mutateUnion(l *worldLife, union *slotSet) {
	switch w.mutant {
	case "lose a recovered message":
		for _, m := range l.config.streamsOf() {
			for at := range l.config.streams[m] {
				if w.chance(1) {
					union.remove(slot{m, at})
				}
			}
		}
	case "late datagrams count":
		union.addAll(l.holds)
	}
}

func (c *worldConfig) streamsOf() []uint32 {
	if c == nil {
		return nil
	}
	return ids(c.members)
}

// transition delivers the messages that belong to the transitional configuration.
func (w *world) transition(l *worldLife, union *slotSet, obliged map[uint32]bool) {
	c, n, hole := l.config, 0, false
	reached := new(slotSet)
	c.walk(union, func(p slot) bool {
		n++
		reached.add(p)
		if !union.has(p) {
			hole = w.mutant != "past a hole anything goes"
			return true
		}
		if m := c.streams[p.id][p.at].message; n > l.walked && m != nil && (!hole || obliged[p.id]) {
			if !l.inTurn(p) && w.mutant == "" {
				panic("the walk reaches a message before those that its sender sent before it")
			}
			l.hand(w, m)
		}
		w.early(l, union, false)
		if w.chance(5) {
			w.send(l)
		}
		return true
	})
	members := slices.Clone(c.members)
	if w.mutant == "the rest in any order" {
		w.rng.Shuffle(len(members), func(i, j int) { members[i], members[j] = members[j], members[i] })
	}
	for _, m := range members {
		id := m.who.ID
		for at, item := range c.streams[id] {
			p := slot{id, at}
			if !obliged[id] && w.mutant != "the rest of everybody" || reached.has(p) || item.message == nil {
				continue
			}
			if !union.has(p) && w.mutant != "" {
				continue
			}
			if !union.has(p) {
				panic("a gap in a stream of one whose messages are all held")
			}
			l.hand(w, item.message)
			w.early(l, union, false)
		}
	}
}

// settle ends all faults and continues until all messages are delivered everywhere.
func (w *world) settle() {
	alive := w.alive()
	if len(alive) == 0 {
		return
	}
	w.unheard = 0
	for _, l := range alive {
		l.part = 0
	}
	a := w.propose(alive, true)
	for range 2 {
		for _, l := range alive {
			w.recover(l)
		}
	}
	for _, l := range alive {
		if !l.alive {
			return
		}
	}
	for busy := true; busy; {
		busy = false
		for _, l := range alive {
			before := len(l.events) + l.holds.len() + l.stable
			for range 20 {
				w.flush(l)
				w.arrive(l)
				w.stamp(l)
			}
			w.learn(l)
			w.early(l, l.holds, false)
			l.regularWalk(w, l.holds, l.stable)
			busy = busy || len(l.events)+l.holds.len()+l.stable > before || len(l.queue) > 0 || l.walked < l.everything()
		}
	}
	for _, l := range a.to.members {
		l.running = true
	}
}

// everything returns the length of the complete order.
func (l *worldLife) everything() (n int) {
	for _, stream := range l.config.streams {
		n += len(stream)
	}
	return n
}

func ids(lives []*worldLife) (ids []uint32) {
	for _, l := range lives {
		ids = append(ids, l.who.ID)
	}
	return ids
}

func from(c *worldConfig) trace.Config {
	if c == nil {
		return trace.Config{}
	}
	return c.id
}

// notIn returns the members of the old configuration whose life is not in the new one.
func notIn(old, to *worldConfig) (left []uint32) {
	if old == nil {
		return nil
	}
	for _, l := range old.members {
		if !slices.Contains(to.members, l) {
			left = append(left, l.who.ID)
		}
	}
	return left
}

// script returns the traces.
func (w *world) script() *script {
	s := &script{}
	for _, l := range w.lives {
		s.lives = append(s.lives, l.who)
		s.events = append(s.events, l.events)
		s.running = append(s.running, l.running)
	}
	return s
}
