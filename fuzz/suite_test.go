package fuzz

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"stampede/internal/testkit/boundary"
)

// An input is a byte for the scenario, one for its variant, and up to maxChanges seeds, each of which
// chooses a datagram and its change. So the fuzzer can keep a change that has reached new code, and vary the others.
const (
	variants   = 32
	maxChanges = 3
	seedBytes  = 4
)

// allocationLimit is what one input may allocate with up to three processors. Datagrams and messages are in memory that
// was reserved before, so this covers new configurations, the codecs and the test itself.
const allocationLimit = 8 << 20

// suite holds the scenarios of a target.
type suite struct {
	scenarios []scenario
	fixtures  [256]*fixture // cached fixture of each scenario, at its index
}

func (s *suite) addSeeds(f *testing.F) {
	for i := range s.scenarios {
		f.Add([]byte{byte(i), 0})
		f.Add([]byte{byte(i), 1, 1, 2, 3, byte(i)})
	}
}

// run runs one input.
func (s *suite) run(t testing.TB, input []byte) {
	if len(input) < 2 {
		return
	}
	x := s.fixture(t, int(input[0])%len(s.scenarios))
	variant := int(input[1]) % variants
	honest := x.honest(t, variant)
	try(t, honest.name, chooseChanges(honest.packets, x.focus, input[2:]), func(t *trial) {
		pairs := uint64(x.members * x.members)
		limit := allocationLimit * max(pairs/9, 1) // each processor has state for each member
		if n := boundary.Allocated(func() { x.check(t, variant, honest) }); n > limit {
			t.Fatalf("%d bytes were allocated", n)
		}
	})
}

// fixture prepares a scenario when it is first used.
func (s *suite) fixture(t testing.TB, i int) *fixture {
	if s.fixtures[i] == nil {
		s.fixtures[i] = newFixture(t, &s.scenarios[i])
	}
	return s.fixtures[i]
}

// fixture holds the processors of a scenario, and their state after its prepare function.
type fixture struct {
	*scenario
	oracle     oracle
	prepared   *checkpoint
	earlier    recording // what was sent before the checkpoint
	honestRuns [variants]*honestRun
}

// honestRun is a variant of a scenario in which nothing is changed.
type honestRun struct {
	name     string
	packets  recording
	outcomes []outcome
}

func newFixture(t testing.TB, s *scenario) *fixture {
	x := &fixture{scenario: s}
	x.oracle = oracle{t: t, change: x.earlier.sent, nonces: nonces{}}
	x.oracle.net = newNetwork(s.settings, cluster, &x.oracle)
	s.prepare(x.oracle.net)
	x.oracle.t = nil // keeps the state of the test out of the checkpoint
	x.prepared = newCheckpoint(&x.oracle)
	return x
}

// honest plays a variant without changes when it is first used.
func (x *fixture) honest(t testing.TB, variant int) *honestRun {
	if x.honestRuns[variant] == nil {
		h := &honestRun{name: fmt.Sprintf("scenario %q, variant %d", x.name, variant)}
		try(t, h.name, nil, func(t *trial) {
			o := x.restore(t)
			o.change = h.packets.sent
			x.play(variant)
			o.change = nil
			o.checkProgress()
			h.outcomes = o.outcomes()
		})
		x.honestRuns[variant] = h
	}
	return x.honestRuns[variant]
}

// restore returns the processors to their prepared state. The caller must set the oracle's field change.
func (x *fixture) restore(t testing.TB) *oracle {
	x.prepared.restore()
	x.oracle.t = t
	return &x.oracle
}

func (x *fixture) play(variant int) {
	x.scenario.play(x.oracle.net, rand.New(rand.NewPCG(uint64(variant), 0)))
	x.oracle.net.loses = nil
}

// check plays a variant with the changes of t. In an encrypted cluster a forger makes them, and otherwise a liar.
func (x *fixture) check(t *trial, variant int, honest *honestRun) {
	o := x.restore(t)
	if x.sealed {
		f := &forger{trial: t, oracle: o, earlier: x.earlier}
		o.change = f.overhear
		o.forge = f.arrive
	} else {
		o.change = (&liar{trial: t}).change
	}
	x.play(variant)
	o.checkProgress()
	if x.sealed {
		o.checkOutcomes(honest.outcomes)
	}
	for _, n := range o.net.running() {
		o.checkStatus(n)
		o.checkBuffers(n)
	}
}
