package fuzz

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"math/rand/v2"
	"strings"
	"testing"

	"stampede/internal/testkit/testenv"
	"stampede/wire"
)

// A script is the input that the fuzzer changes. It consists of records:
//
//	0       1                 3                 5
//	| op    | wait u16, 10 µs | length u16      | bytes ...
//
// op modulo 8 is 0 for time that passes, 1 to 3 for a datagram from that
// processor, and 4 to 7 for a message of this one with the guarantee op-4. Such a
// message has length bytes, but the script does not contain them. The upper bits
// of op say how a datagram is bent.
const recordBytes = 5

// bendBy changes b with Bend. bits is the seed, from 1 to 31; 0 leaves b unchanged. So the fuzzer can change one
// field deep in a known datagram by flipping one bit, and each other change of b gives 31 new choices.
func bendBy(bits byte, b []byte) []byte {
	if bits == 0 {
		return b
	}
	b, _ = Bend(rand.New(rand.NewPCG(uint64(bits), uint64(crc32.ChecksumIEEE(b)))), b)
	return b
}

// show prints a datagram of a script if -v is set, but not for all tests of the package. stampede fuzz does so with
// a script that fails.
func show(t testing.TB, b []byte) {
	if strings.HasPrefix(t.Name(), "Fuzz") && testing.Verbose() { // libFuzzer has another name, and no flag -v
		b = bytes.Clone(b)
		Repair(b) // the processors of these tests do not look at the checksum
		t.Logf("datagram %x\n%s", b, wire.Dump(b))
	}
}

func appendRecord(script []byte, op byte, wait int64, b []byte) []byte {
	script = append(script, op)
	script = binary.LittleEndian.AppendUint16(script, uint16(min(wait/10_000, 1<<16-1)))
	script = binary.LittleEndian.AppendUint16(script, uint16(len(b)))
	return append(script, b...)
}

// play gives the records of a script to a processor, which takes a step after
// each.
func play(r *rig, script []byte) {
	for len(script) >= recordBytes {
		op, bend := script[0]%8, script[0]/8
		r.now += int64(binary.LittleEndian.Uint16(script[1:])) * 10_000
		n := int(binary.LittleEndian.Uint16(script[3:]))
		script = script[recordBytes:]
		switch {
		case op >= 4:
			r.submit(wire.Guarantee(op-4), min(n, maxMessage), nil)
		case op > 0:
			b := append([]byte(nil), script[:min(n, len(script))]...)
			script = script[len(b):]
			if len(b) >= wire.HeaderBytes {
				binary.LittleEndian.PutUint16(b[4:], uint16(len(b))) // the fuzzer cuts and glues
			}
			if r.config != 0 && len(b) >= wire.HeaderBytes {
				binary.LittleEndian.PutUint64(b[24:], r.config) // the fuzzer cannot guess it
			}
			b = bendBy(bend, b)
			show(r.t, b)
			r.arrive(b, wire.ProcessorID(op))
		}
		r.step()
	}
}

func scriptOf(tape []recorded) (script []byte) {
	for i, d := range tape {
		script = appendRecord(script, byte(d.from), d.wait, d.b)
		if i%16 == 7 {
			script = appendRecord(script, byte(4+i/16%4), 0, nil)
		}
	}
	return script
}

// strange returns a script of random valid datagrams. They reach what a short conversation does not need:
// other sequencers, pieces, members that leave.
func strange(seed uint64) (script []byte) {
	r := rand.New(rand.NewPCG(seed, 1))
	for range 60 {
		b := Datagram(r, cluster)
		script = appendRecord(script, b[12], 1_000_000, b) // from the address of its sender, 1 to 3
	}
	return script
}

// playNew plays a script to a new processor with this id. If id is above all, it is processor 2, and in
// a configuration already.
func playNew(t testing.TB, id wire.ProcessorID, script []byte) *rig {
	if id <= members {
		r := newRig(t, id)
		play(r, script)
		return r
	}
	r := newRig(t, 2)
	r.join()
	r.config = r.install(64, 192).Tag()
	play(r, script)
	return r
}

// Whatever the network delivers, and whenever, a processor does not panic, does
// not send a flood, and delivers nothing invalid. See TestSeeds for the seeds.
func FuzzProcessor(f *testing.F) {
	f.Fuzz(func(t *testing.T, id byte, script []byte) {
		playNew(t, 1+wire.ProcessorID(id%(members+1)), script)
	})
}

// The recorded traffic must have an effect on a new processor, or it would be a
// useless start for the fuzzer.
func TestConversationReplays(t *testing.T) {
	for id := wire.ProcessorID(1); id <= members; id++ {
		r := newRig(t, id)
		play(r, scriptOf(converse(t, id, uint64(id))))
		if r.m.Session() == nil || r.got == 0 || r.refused() > 0 {
			t.Errorf("processor %d: configuration %v, %d messages delivered, %d datagrams refused",
				id, r.m.Session() != nil, r.got, r.refused())
		}
	}
}

// The memory of a processor does not grow if it receives damaged datagrams for
// a long time.
func TestDamagedTrafficDoesNotGrow(t *testing.T) {
	testenv.NotShort(t)
	t.Run("bytes", func(t *testing.T) {
		damagedTraffic(t, func(rng *rand.Rand, b []byte) []byte {
			b = bytes.Clone(b)
			for range 1 + rng.IntN(3) {
				b[rng.IntN(len(b))] = byte(rng.Uint32())
			}
			return b
		})
	})
	t.Run("fields", func(t *testing.T) {
		damagedTraffic(t, func(rng *rand.Rand, b []byte) []byte {
			b, _ = Bend(rng, b)
			return b
		})
	})
}

func damagedTraffic(t *testing.T, damage func(*rand.Rand, []byte) []byte) {
	rounds := 400
	if testing.Short() {
		rounds = 100
	}
	const seed = 7
	t.Logf("seed %d", seed)
	rng := rand.New(rand.NewPCG(seed, 2))
	tape := converse(t, 2, seed)
	r := newRig(t, 2)
	play(r, scriptOf(tape))
	var warm uint64
	for round := range rounds {
		if round == rounds/4 {
			warm = testenv.LiveHeap()
		}
		for _, d := range tape {
			r.now += d.wait
			r.arrive(damage(rng, d.b), d.from)
			r.step()
		}
	}
	const allowed = 1 << 20
	if end := testenv.LiveHeap(); end > warm+allowed {
		t.Errorf("the heap grew from %d to %d bytes", warm, end)
	}
	if passed := rounds*len(tape) - r.refused(); passed <= 0 || r.refused() == 0 {
		t.Errorf("of the damaged datagrams %d were refused, %d passed: want some of both", r.refused(), passed)
	}
}
