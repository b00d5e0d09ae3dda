package reach

import (
	"bytes"
	"encoding/hex"
	"math/rand/v2"
	"reflect"
	"testing"

	"stampede/internal/diagnose/probe"
)

func randomMessage(r *rand.Rand) message {
	m := message{
		Kind: probe.Probe + probe.Kind(r.IntN(3)), Way: uint8(r.IntN(int(ladder) + 1)), Cluster: r.Uint64(), Sender: max(r.Uint64(), 1),
		To: r.Uint64(), Sent: r.Int64(), Number: r.Uint32(), entries: []entry{}, name: string(bytes.Repeat([]byte{'n'}, r.IntN(maxName+1))),
	}
	if m.Kind == probe.Report {
		for range r.IntN(4) {
			e := entry{ID: r.Uint64(), Largest: uint16(r.Uint32()), Whole: uint16(r.Uint32())}
			for i := range e.Ways {
				e.Ways[i] = probe.Count{First: r.Uint32(), Last: r.Uint32(), Received: r.Uint32()}
			}
			m.entries = append(m.entries, e)
		}
	}
	return m
}

func TestMessagesComeBack(t *testing.T) {
	seed := rand.Uint64()
	t.Logf("seed %d", seed)
	r := rand.New(rand.NewPCG(seed, 0))
	for range 500 {
		want, length := randomMessage(r), r.IntN(1500)
		b := want.encode(length)
		if len(b) < length {
			t.Fatalf("%d bytes, want at least %d", len(b), length)
		}
		var got message
		if v := got.decode(b); v != probe.Valid || got.name != want.name || !reflect.DeepEqual(got.entries, want.entries) ||
			got.Kind != want.Kind || got.Way != want.Way || got.Cluster != want.Cluster || got.Sender != want.Sender || got.To != want.To || got.Sent != want.Sent || got.Number != want.Number {
			t.Fatalf("verdict %d: %+v, want %+v", v, got, want)
		}
		b[r.IntN(len(b))] ^= 1 << r.IntN(8)
		if got.decode(b) == probe.Valid {
			t.Fatal("a datagram with a wrong bit is taken")
		}
		b = want.encode(length)
		if got.decode(b[:r.IntN(len(b))]) == probe.Valid {
			t.Fatal("a datagram that was cut is taken")
		}
	}
}

// Other versions send and expect these bytes.
func TestFormatStays(t *testing.T) {
	const want = "0172636801f396007222eb020300000011000000000000002200000000000000330000000000000044000000000000005500000001000501" +
		"6e6f6465376600000000000000c0050200010000000900000008000000000000000000000000000000000000000000000000" +
		"0000000000000000000000000000000000000000000000000000000000000000000000000000000000000000"
	m := message{
		Kind: probe.Report, Way: 3, Cluster: 0x11, Sender: 0x22, To: 0x33, Sent: 0x44, Number: 0x55, Guest: true,
		name: "node7", entries: []entry{{ID: 0x66, Largest: 1472, Whole: 2, Ways: [numWays]probe.Count{{First: 1, Last: 9, Received: 8}}}},
	}
	if got := hex.EncodeToString(m.encode(150)); got != want {
		t.Errorf("%s, want\n%s", got, want)
	}
	m.Old, m.Guest = true, false
	b := m.encode(150)
	var back message
	if string(b[:6]) != "Srch\x01\x03" || back.decode(b) != probe.Valid || back.Kind != probe.Report || !back.Old || probe.Is(b) {
		t.Errorf("in the old form: %x", b)
	}
}
