package fuzz

import (
	"hash/crc32"
	"math/rand/v2"
	"slices"
	"testing"

	"stampede/wire"
)

// Whatever happens to a few datagrams of a conversation, the processors pass the checks of oracle.
func FuzzLiar(f *testing.F) {
	smallClusters.addSeeds(f)
	f.Fuzz(func(t *testing.T, input []byte) {
		defer reportCoverage()
		smallClusters.run(t, input)
	})
}

var smallClusters = suite{scenarios: scenarios}

// reportCoverage tells the fuzzing engine which code has run. Each target of this package must call it after each input.
// stampede fuzz sets it (see internal/fuzzer/guidance.go); go test -fuzz does not need it.
var reportCoverage = func() {}

// changes has the random source of each change of an input, by the index of its packet.
type changes map[int]rand.PCG

// chooseChanges turns the seeds of an input into changes of a conversation.
func chooseChanges(honest []Packet, focus wire.Kind, seeds []byte) changes {
	all := changes{}
	at := 0
	for i := 0; len(seeds) > 0; i++ {
		n := min(len(seeds), seedBytes)
		if i == maxChanges-1 {
			n = len(seeds)
		}
		source := rand.NewPCG(uint64(crc32.ChecksumIEEE(seeds[:n])), uint64(i))
		seeds = seeds[n:]
		if r := rand.New(source); i > 0 && r.IntN(2) == 0 {
			at += oneOf(r, -2, -1, 1, 1, 2)
		} else {
			at = choosePacket(r, honest, focus)
		}
		all[at] = *source
	}
	return all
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

// liar makes the changes of a trial in place of the packets' senders.
type liar struct {
	*trial
	buffer [1]Packet
}

// mutator is shared by all inputs, because its codecs are slow to set up.
var mutator Mutator

func resetMutator() { mutator = Mutator{editor: mutator.editor, history: mutator.history[:0]} }

// change returns what to send in place of p. The slice is valid until the next call.
func (l *liar) change(p Packet) (out []Packet) {
	if r := l.nextChange(); r != nil {
		out = mutator.Change(r, p)
	} else {
		out = mutator.appendPass(l.buffer[:0], p)
	}
	if len(out) == 0 {
		p.Change = "held back"
		l.note(p)
	}
	for _, p := range out {
		l.note(p)
	}
	return out
}
