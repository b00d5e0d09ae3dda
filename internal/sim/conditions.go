package sim

import (
	"cmp"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"stampede/internal/protocol/member"
	"stampede/wire"
)

// A condition is a question about a world, such as "1 2 delivered m". A call
// begins to watch the world, and returns the function that answers the question
// from then on. "1 sent join 3", for example, counts the joins since the call.
type condition func(w *world) func() bool

// parse parses
//
//	IDS delivered LABEL, IDS in {1,2}, IDS together, IDS down, IDS quorate, IDS told KIND,
//	IDS uses NETWORKS, IDS blames NETWORK to ID, IDS counts QUANTITY RANGE,
//	IDS sent KIND|FRAME [N], IDS received KIND|FRAME [N],
//	not CONDITION, CONDITION and CONDITION
func (c *condition) parse(p *parser) {
	*c = p.condition()
	for p.accept("and") {
		a, b := *c, p.condition()
		*c = func(w *world) func() bool {
			a, b := a(w), b(w)
			return func() bool { return a() && b() }
		}
	}
}

// condition parses a condition without and.
func (p *parser) condition() condition {
	if p.accept("not") {
		c := p.condition()
		return func(w *world) func() bool {
			c := c(w)
			return func() bool { return !c() }
		}
	}
	ids := p.ids()
	switch word := p.next(); word {
	case "delivered":
		label := p.next()
		return forAll(ids, func(n *node) bool { return n.labels[label] })
	case "in":
		members := p.members()
		return forAll(ids, func(n *node) bool { return n.up && n.isIn(members) })
	case "together":
		return func(w *world) func() bool {
			nodes := w.nodesOf(ids)
			return func() bool { return w.together(nodes) }
		}
	case "down":
		return forAll(ids, func(n *node) bool { return !n.up })
	case "quorate":
		return forAll(ids, func(n *node) bool { return n.up && n.config != nil && n.config.Quorate })
	case "uses":
		var want networkList
		want.parse(p)
		return forAll(ids, func(n *node) bool { return n.data.networks == want.set() })
	case "blames":
		return p.blames(ids)
	case "counts":
		return p.counts(ids)
	case "told":
		return p.told(ids)
	case "sent", "received":
		return p.traffic(ids, word == "sent")
	default:
		p.fail("unknown condition %q", word)
		return nil
	}
}

// forAll returns the condition that is true if it is true of all processors.
func forAll(ids []wire.ProcessorID, is func(*node) bool) condition {
	return func(w *world) func() bool {
		nodes := w.nodesOf(ids)
		return func() bool {
			return !slices.ContainsFunc(nodes, func(n *node) bool { return !is(n) })
		}
	}
}

// traffic parses the kind of datagram or frame that each processor must send or
// receive, and how many of them.
func (p *parser) traffic(ids []wire.ProcessorID, sent bool) condition {
	word := p.next()
	kind, isKind := datagramKinds[word]
	frame, isFrame := frameTypes[word]
	if !isKind && !isFrame {
		p.fail("unknown kind of datagram or frame %q", word)
	}
	times := 1
	if startsWithDigit(p.peek()) {
		times = int(p.number("1..1048576"))
	}
	count := func(n *node) int {
		seen := &n.received
		if sent {
			seen = &n.sent
		}
		if isKind {
			return seen.kinds[kind]
		}
		return seen.frames[frame]
	}
	return func(w *world) func() bool {
		before := map[*node]int{}
		for _, id := range ids {
			before[w.node(id)] = count(w.node(id))
		}
		return forAll(ids, func(n *node) bool { return count(n)-before[n] >= times })(w)
	}
}

// members parses a set of processors such as {1,2,3}.
func (p *parser) members() (ids []wire.ProcessorID) {
	word := p.next()
	if len(word) < 2 || word[0] != '{' || word[len(word)-1] != '}' {
		p.fail("%q is not a set of processors such as {1,2}", word)
		return nil
	}
	p.within(strings.Split(word[1:len(word)-1], ","), func(p *parser) { ids = slices.Sorted(slices.Values(p.ids())) })
	return ids
}

// isIn reports whether the processor is in a regular configuration of these
// members.
func (n *node) isIn(ids []wire.ProcessorID) bool {
	return n.config != nil && n.transitional == nil &&
		slices.EqualFunc(n.config.Members, ids, func(m wire.Member, id wire.ProcessorID) bool { return m.ID == id })
}

// together reports whether the running ones of the processors are in one
// configuration, which has no other members. A processor that still waits for
// others to form the first configuration does not count.
func (w *world) together(nodes []*node) bool {
	var first *member.Change
	running := 0
	for _, n := range nodes {
		if !n.up || w.waits(n) {
			continue
		}
		c := n.config
		first = cmp.Or(first, c)
		if c == nil || n.transitional != nil || c.ID != first.ID || !slices.Equal(c.Members, first.Members) ||
			running == len(c.Members) || c.Members[running].ID != n.id {
			return false
		}
		running++
	}
	return first == nil || running == len(first.Members)
}

// waits reports whether the processor cannot be in a configuration yet, because
// not all processors on its list are running.
func (w *world) waits(n *node) bool {
	return n.set.Listed && n.config == nil && slices.ContainsFunc(w.nodes, func(o *node) bool { return !o.up })
}

// when runs a command as soon as a condition is true:
// when 1 sent install do crash 1
type when struct {
	Condition condition
	Do        reaction `after:"do"`
}

type reaction struct{ command }

func (r *reaction) parse(p *parser) {
	switch name := p.peek(); name {
	case "wait", "until", "settled", "measure", "converge", "when", "expect":
		p.fail("%s takes time and cannot follow do, on or every", name)
	}
	if r.command = p.command(); r.command == nil {
		p.fail("a declaration cannot follow do, on or every")
	}
}

// trigger is a when whose condition is not yet true.
type trigger struct {
	isTrue func() bool
	line   int
	command
}

func (c when) run(w *world) {
	w.triggers = append(w.triggers, &trigger{c.Condition(w), w.line, c.Do.command})
}

// runTriggers runs the commands whose condition has become true.
func (w *world) runTriggers() {
	for i := 0; i < len(w.triggers); i++ {
		if t := w.triggers[i]; t.isTrue() {
			w.triggers = slices.Delete(w.triggers, i, i+1)
			i--
			w.log("the condition of line %d is true", t.line)
			line := w.line
			w.line = t.line
			t.run(w)
			w.line = line
		}
	}
}

// every runs a command now, and again at intervals: every 400ms times 10 do unplug 1
type every struct {
	Interval time.Duration
	Times    int      `after:"times" range:"1..1048576"`
	Do       reaction `after:"do"`
}

func (c every) run(w *world) {
	c.Do.run(w)
	if c.Times--; c.Times > 0 {
		w.At(w.Now+int64(c.Interval), func() {
			if !w.converged {
				c.run(w)
			}
		})
	}
}

// wait lets time pass: wait 20ms
type wait struct{ Duration time.Duration }

func (c wait) run(w *world) { w.advance(w.Now + int64(c.Duration)) }

// until waits until a condition is true, and fails if that takes longer than 10 s
// or another limit: until all together within 1s
type until struct {
	Condition condition
	Within    time.Duration `option:"within"`
}

func (c until) run(w *world) {
	if !w.advanceUntil(w.Now+int64(c.Within), c.Condition(w)) {
		w.failf("until", "the condition did not become true within %v: %s%s", c.Within, w.lineText(), w.tallies())
	}
}

// require fails if a condition is not true now.
type require struct{ Condition condition }

func (c require) run(w *world) {
	if !c.Condition(w)() {
		w.failf("require", "the condition is not true: %s%s", w.lineText(), w.tallies())
	} else if strings.Contains(w.lineText(), " counts ") {
		w.log("%s%s", w.lineText(), w.tallies())
	}
}

// begin forgets what the processors have seen, so that conditions and expectations
// are about what follows.
func begin(w *world) {
	for _, n := range w.nodes {
		n.history = n.history[:0]
		clear(n.labels)
		w.beginTally(n)
	}
}

// expect compares what a processor has seen since begin:
// expect 1: a b TR{1,2} m1..m9
type expect struct{ Expected expectation }

type expectation struct {
	id   wire.ProcessorID
	want string
}

func (e *expectation) parse(p *parser) {
	word := p.next()
	id, ok := strings.CutSuffix(word, ":")
	if !ok {
		p.fail("%q is not the id of a processor with a colon", word)
	}
	p.within([]string{id}, func(p *parser) { e.id = p.id() })
	e.want = strings.Join(p.words, " ")
	p.words = nil
}

func (c expect) run(w *world) {
	n := w.node(c.Expected.id)
	got := n.summary()
	if w.options.Rewrite {
		before, _, _ := strings.Cut(w.lineText(), "expect")
		w.rewritten[w.line] = strings.TrimRight(before+"expect "+strconv.Itoa(int(n.id))+": "+got, " ")
	} else if got != c.Expected.want {
		w.failf("expect", "%v saw\n\t%s\nexpected was\n\t%s", n, got, c.Expected.want)
	}
}

// summary returns what a processor has seen as a script writes it: labels that
// count up become one word, m1..m9.
func (n *node) summary() string {
	var words []string
	for i := 0; i < len(n.history); {
		end := i + 1
		for end < len(n.history) && n.history[end-1].isBefore(n.history[end]) {
			end++
		}
		text := n.history[i].text
		if end-i > 2 {
			text += ".." + n.history[end-1].text
		} else {
			end = i + 1
		}
		words = append(words, text)
		i = end
	}
	return strings.Join(words, " ")
}

var numbered = regexp.MustCompile(`^(.*?)(\d+)$`)

// isBefore reports whether both are labels, and b has the next higher number.
func (a entry) isBefore(b entry) bool {
	x, y := numbered.FindStringSubmatch(a.text), numbered.FindStringSubmatch(b.text)
	if !a.isLabel || !b.isLabel || x == nil || y == nil || x[1] != y[1] {
		return false
	}
	m, _ := strconv.Atoi(x[2])
	n, _ := strconv.Atoi(y[2])
	return n == m+1
}
