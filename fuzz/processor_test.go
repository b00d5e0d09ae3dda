package fuzz

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"math/rand/v2"
	"testing"

	"stampede/batch"
	"stampede/wire"
)

// Whatever bytes arrive, and whenever, a processor does not panic, sends no flood, and delivers nothing invalid.
// Unlike the targets with conversations, this one has the datagrams themselves in its input, and any number may be false.
func FuzzProcessor(f *testing.F) {
	r := same()
	for id := range byte(members + 1) {
		f.Add(id, randomScript(r))
	}
	for range 8 {
		f.Add(byte(members), scriptOf(Conversation(r, cluster)))
	}
	f.Fuzz(func(t *testing.T, id byte, script []byte) {
		defer reportCoverage()
		playScript(t, id, script)
	})
}

// A script consists of steps. Saved inputs depend on this format:
//
//	0       1                 3                 5
//	| op    | wait u16, 10 µs | length u16      | bytes ...
//
// op modulo 8 is 0 for time that passes, 1 to 3 for a datagram from that processor, and 4 to 7 for a message of this
// one with the guarantee op-4. Such a message has length bytes, but the script does not contain them. The upper bits
// of op, unless they are 0, are a seed with which Bend changes the datagram.
const stepBytes = 5

// playScript plays a script to a new processor. id modulo 4 chooses it: 0 to 2 stand for the processors 1 to 3 at their
// start, and 3 for processor 2 in a configuration.
func playScript(t testing.TB, id byte, script []byte) (r *rig) {
	var config uint64
	if i := id % (members + 1); i < members {
		r = newRig(t, wire.ProcessorID(i+1))
	} else {
		r = newRig(t, 2)
		r.join()
		config = r.install(64, 192).Tag()
	}
	for len(script) >= stepBytes {
		op, bend := script[0]%8, script[0]/8
		r.now += int64(binary.LittleEndian.Uint16(script[1:])) * 10_000
		n := int(binary.LittleEndian.Uint16(script[3:]))
		script = script[stepBytes:]
		switch {
		case op >= 4:
			m := batch.Message{Guarantee: wire.Guarantee(op - 4)}
			if _, err := r.packer.Append(&m, [][]byte{make([]byte, min(n, maxMessage))}); err != nil && err != batch.ErrFull {
				t.Fatal(err)
			}
		case op > 0:
			n = min(n, len(script))
			b := scriptDatagram(script[:n], config, bend)
			script = script[n:]
			if isVerbose(t) {
				t.Logf("datagram %x", b)
			}
			r.arrive(b, wire.ProcessorID(op))
		}
		r.step()
	}
	return r
}

// scriptDatagram returns the datagram of a step. It fills in what the fuzzer cannot guess: the length, and config unless that is 0.
func scriptDatagram(b []byte, config uint64, bend byte) []byte {
	b = bytes.Clone(b)
	if len(b) >= wire.HeaderBytes {
		binary.LittleEndian.PutUint16(b[4:], uint16(len(b)))
		if config != 0 {
			binary.LittleEndian.PutUint64(b[24:], config)
		}
	}
	if bend != 0 {
		b, _ = Bend(rand.New(rand.NewPCG(uint64(bend), uint64(crc32.ChecksumIEEE(b)))), b)
	}
	return b
}

// appendStep appends a step that comes a millisecond after the one before.
func appendStep(script []byte, op byte, b []byte) []byte {
	script = append(script, op, 100, 0)
	script = binary.LittleEndian.AppendUint16(script, uint16(len(b)))
	return append(script, b...)
}

// scriptOf returns a script with the first packets that others than processor 2 have sent in a configuration.
func scriptOf(conversation []Packet) (script []byte) {
	for _, p := range conversation {
		if p.From.Port() != 2 && headerOf(p.Bytes).Config != 0 && len(script) < 8<<10 {
			script = appendStep(script, byte(p.From.Port()), p.Bytes)
		}
	}
	return script
}

// randomScript returns a script of random valid datagrams, with a message of each guarantee.
func randomScript(r *rand.Rand) (script []byte) {
	for g := range byte(wire.NumGuarantees) {
		script = appendStep(script, 4+g, nil)
		for range 10 {
			b := Datagram(r, cluster)
			script = appendStep(script, byte(headerOf(b).Sender), b)
		}
	}
	return script
}

// A seed whose datagrams have no effect would be a useless start for the fuzzer.
func TestScriptOfConversationIsDelivered(t *testing.T) {
	if r := playScript(t, members, scriptOf(smallClusters.fixture(t, 0).earlier)); r.got == 0 {
		t.Errorf("no message is delivered; the verdicts are %v", r.m.Stats.Verdicts)
	}
}
