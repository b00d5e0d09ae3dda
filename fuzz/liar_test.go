package fuzz

import (
	"hash/crc32"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"stampede/internal/testkit/boundary"
	"stampede/wire"
)

// An input of FuzzLiar is a byte for the scenario, one for its variant, and up to maxChanges seeds, each of which
// chooses a datagram and its change. So the fuzzer can keep a change that has reached new code, and vary the others.
const (
	variants   = 32
	maxChanges = 3
	seedBytes  = 4
)

// allocationLimit is what one input may allocate. Datagrams and messages are in memory that was reserved before, so
// this covers new configurations, the codecs and the test itself.
const allocationLimit = 8 << 20

// Whatever happens to a few datagrams of a conversation, the processors pass the checks of oracle.
func FuzzLiar(f *testing.F) {
	for i := range scenarios {
		f.Add([]byte{byte(i), 0})
		f.Add([]byte{byte(i), 1, 1, 2, 3, byte(i)})
	}
	f.Fuzz(func(t *testing.T, input []byte) {
		defer reportCoverage()
		runInput(t, input)
	})
}

// reportCoverage tells the fuzzing engine which code has run. Each target of this package must call it after each input.
// stampede fuzz sets it (see internal/fuzzer/guidance.go); go test -fuzz does not need it.
var reportCoverage = func() {}

func runInput(t testing.TB, input []byte) {
	if len(input) < 2 {
		return
	}
	x := fixtureOf(t, int(input[0])%len(scenarios))
	variant := int(input[1]) % variants
	l := newLiar(t, x.honest[variant], x.focus, input[2:])
	l.logf("scenario %q, variant %d", x.name, variant)
	n := boundary.Allocated(func() {
		o := x.play(t, variant, l.change)
		o.checkProgress()
		for _, n := range o.net.running() {
			o.checkStatus(n)
			o.checkBuffers(n)
		}
	})
	if n > allocationLimit {
		t.Fatalf("%d bytes were allocated", n)
	}
}

// fixture holds the processors of a scenario, and their state after its prepare function.
type fixture struct {
	*scenario
	oracle   oracle
	prepared *checkpoint
	honest   [variants][]Packet // the conversation of each variant when nothing is changed
}

var fixtures = make([]*fixture, len(scenarios))

// fixtureOf prepares a scenario when it is first used.
func fixtureOf(t testing.TB, i int) *fixture {
	if fixtures[i] == nil {
		fixtures[i] = newFixture(t, &scenarios[i])
	}
	return fixtures[i]
}

func newFixture(t testing.TB, s *scenario) *fixture {
	x := &fixture{scenario: s, oracle: oracle{t: t}}
	x.oracle.net = newNetwork(s.settings, cluster, &x.oracle)
	s.prepare(x.oracle.net)
	x.oracle.t = nil // keeps the state of the test out of the checkpoint
	x.prepared = newCheckpoint(&x.oracle)
	for v := range variants {
		x.play(t, v, (*recording)(&x.honest[v]).sent)
	}
	return x
}

// play plays a variant of the scenario, and passes each packet through change.
func (x *fixture) play(t testing.TB, variant int, change func(Packet) []Packet) *oracle {
	x.prepared.restore()
	o := &x.oracle
	o.t = t
	o.change = change
	x.scenario.play(o.net, rand.New(rand.NewPCG(uint64(variant), 0)))
	o.net.loses = nil
	return o
}

// liar makes the changes of one input.
type liar struct {
	t       testing.TB
	verbose bool
	changes map[int]*rand.Rand // the random source of each change, by the index of its packet
	next    int                // index of the next packet
	buffer  [1]Packet
}

// mutator is shared by all inputs, because its codecs are slow to set up.
var mutator Mutator

func newLiar(t testing.TB, honest []Packet, focus wire.Kind, seeds []byte) *liar {
	mutator = Mutator{editor: mutator.editor, history: mutator.history[:0]}
	l := &liar{t: t, changes: map[int]*rand.Rand{}}
	l.verbose = strings.HasPrefix(t.Name(), "Fuzz") && testing.Verbose() // under libFuzzer, the test has another name and Verbose would panic
	at := 0
	for i := 0; len(seeds) > 0; i++ {
		n := min(len(seeds), seedBytes)
		if i == maxChanges-1 {
			n = len(seeds)
		}
		r := rand.New(rand.NewPCG(uint64(crc32.ChecksumIEEE(seeds[:n])), uint64(i)))
		seeds = seeds[n:]
		if i > 0 && r.IntN(2) == 0 {
			at += oneOf(r, -2, -1, 1, 1, 2)
		} else {
			at = choosePacket(r, honest, focus)
		}
		l.changes[at] = r
	}
	return l
}

// choosePacket returns the index of a packet. It chooses a kind first, so that heartbeats do not get most changes.
func choosePacket(r *rand.Rand, all []Packet, focus wire.Kind) int {
	kinds := make([]wire.Kind, 0, wire.NumKinds)
	for i := range all {
		if k := kindOf(all[i].Bytes); !slices.Contains(kinds, k) {
			kinds = append(kinds, k)
		}
	}
	slices.Sort(kinds)
	kind := focus
	if !slices.Contains(kinds, focus) || r.IntN(3) > 0 {
		kind = oneOf(r, kinds...)
	}
	indexes := make([]int, 0, 32)
	for i := range all {
		if kindOf(all[i].Bytes) == kind {
			indexes = append(indexes, i)
		}
	}
	return oneOf(r, indexes...)
}

// change returns what to send in place of p. The slice is valid until the next call.
func (l *liar) change(p Packet) (out []Packet) {
	if r := l.changes[l.next]; r != nil {
		out = mutator.Change(r, p)
	} else {
		out = mutator.appendPass(l.buffer[:0], p)
	}
	l.next++
	if l.verbose {
		l.show(p, out)
	}
	return out
}

// show prints the beginning of the conversation, and all changes. stampede fuzz adds the fields of the last one.
func (l *liar) show(p Packet, out []Packet) {
	if len(out) == 0 {
		l.logf("held back: %s", describe(p))
	}
	for _, p := range out {
		if p.Change != "" {
			l.logf("%s: datagram %x", p.Change, p.Bytes)
		} else if l.next < 100 {
			l.logf("%s", describe(p))
		}
	}
}

func (l *liar) logf(format string, arg ...any) {
	if l.verbose {
		l.t.Logf(format, arg...)
	}
}

// describe returns a line about an unchanged packet, also in a scenario without checksums.
func describe(p Packet) string {
	b := slices.Clone(p.Bytes)
	Repair(b)
	return wire.Dump(b)
}
