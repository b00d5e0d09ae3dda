package batch

import (
	"bytes"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"testing"
)

var (
	everybody netip.AddrPort
	peer      = netip.MustParseAddrPort("10.0.0.1:5000")
)

// cut returns adjacent datagrams of the given sizes.
func cut(c *Chunk, lengths ...int) []Datagram {
	var out []Datagram
	at := 0
	for _, n := range lengths {
		out = append(out, Datagram{Bytes: c.Bytes[at : at+n], Chunk: c})
		at += n
	}
	return out
}

func fill(b []byte) {
	for i := range b {
		b[i] = byte(i % 251)
	}
}

func TestAdjacentDatagramsAreOnePart(t *testing.T) {
	c := NewArena(make([]byte, ChunkBytes)).Take()
	fill(c.Bytes)
	ds := cut(c, 1400, 1400, 1400, 900)
	var b SendBatch
	for i := range ds {
		b.Add(everybody, &ds[i])
	}
	if len(b.Trains) != 1 {
		t.Fatalf("%d trains, want 1", len(b.Trains))
	}
	tr := &b.Trains[0]
	if tr.SegmentBytes != 1400 || tr.Count != 4 || tr.Bytes != 5100 || tr.To.IsValid() {
		t.Errorf("train %+v", tr)
	}
	if iov := b.Iov(tr); len(iov) != 1 || !bytes.Equal(iov[0], c.Bytes[:5100]) {
		t.Errorf("%d parts, want the datagrams' memory in 1", len(iov))
	}
	if len(ds[0].Bytes) != 1400 {
		t.Error("merging changed a datagram")
	}
}

func TestSendBatchSplitsTrains(t *testing.T) {
	c := NewArena(make([]byte, ChunkBytes)).Take()
	type add struct {
		to netip.AddrPort
		n  int
	}
	many := func(n, times int) (out []add) {
		for range times {
			out = append(out, add{everybody, n})
		}
		return out
	}
	for _, k := range []struct {
		name  string
		limit SendBatch
		adds  []add
		want  []int // datagrams of each train
	}{
		{"a short one ends it", SendBatch{}, []add{{everybody, 100}, {everybody, 50}, {everybody, 50}}, []int{2, 1}},
		{"a longer one begins", SendBatch{}, []add{{everybody, 100}, {everybody, 101}}, []int{1, 1}},
		{"another address", SendBatch{}, []add{{everybody, 100}, {peer, 100}, {peer, 100}, {everybody, 100}}, []int{1, 2, 1}},
		{"segments", SendBatch{}, many(100, 2*MaxSegments+1), []int{MaxSegments, MaxSegments, 1}},
		{"segments set", SendBatch{MaxSegments: 1}, many(100, 2), []int{1, 1}},
		{"bytes", SendBatch{}, append(many(9000, 7), add{everybody, 2488}), []int{7, 1}},
		{"bytes to the last", SendBatch{}, append(many(9000, 7), add{everybody, 2487}), []int{8}},
		{"bytes set", SendBatch{MaxBytes: 250}, many(100, 5), []int{2, 2, 1}},
	} {
		var ds []Datagram
		b := k.limit
		for _, a := range k.adds {
			ds = append(ds, cut(c, a.n)...)
			b.Add(a.to, &ds[len(ds)-1])
		}
		var got []int
		for _, tr := range b.Trains {
			got = append(got, tr.Count)
		}
		if len(got) != len(k.want) {
			t.Errorf("%s: trains of %v, want %v", k.name, got, k.want)
			continue
		}
		for i := range got {
			if got[i] != k.want[i] {
				t.Errorf("%s: trains of %v, want %v", k.name, got, k.want)
			}
		}
	}
}

// Each datagram of each train can be read again, with what is lent.
func TestSendBatchReturnsEachDatagram(t *testing.T) {
	c := NewArena(make([]byte, ChunkBytes)).Take()
	fill(c.Bytes)
	lent := make([]byte, 3000)
	fill(lent)
	ds := cut(c, 1000, 1000, 1000, 1000, 1000, 700)
	ds[1].Pieces = []Piece{{At: 100, Bytes: lent[:500]}, {At: 700, Bytes: lent[500:800]}}
	ds[4].Pieces = []Piece{{At: 104, Bytes: lent[1000:1896]}}
	var b SendBatch
	for range 2 {
		b.Reset()
		for i := range ds {
			b.Add(peer, &ds[i])
		}
		if len(b.Trains) != 1 || b.Trains[0].Count != len(ds) {
			t.Fatalf("trains %+v, want one", b.Trains)
		}
		cutter := b.Cutter(&b.Trains[0])
		for i := range ds {
			var want []byte
			got := bytes.Join(b.Datagram(&b.Trains[0], i, nil), nil)
			if next := bytes.Join(cutter.Next(nil), nil); !bytes.Equal(next, got) {
				t.Errorf("the cutter's datagram %d has %d bytes, want %d the same", i, len(next), len(got))
			}
			want = append(want, ds[i].Bytes...)
			for _, p := range ds[i].Pieces {
				copy(want[p.At:], p.Bytes)
			}
			if !bytes.Equal(got, want) {
				t.Errorf("datagram %d: %d bytes, want %d the same", i, len(got), len(want))
			}
		}
		if more := cutter.Next(nil); len(more) > 0 {
			t.Errorf("the cutter returns a datagram too many")
		}
	}
}

func TestTrainHasAtMostMaxParts(t *testing.T) {
	c := NewArena(make([]byte, ChunkBytes)).Take()
	lent := make([]byte, 2)
	ds := cut(c, 100)
	for i := range 20 {
		ds[0].Pieces = append(ds[0].Pieces, Piece{At: 2 + 4*i, Bytes: lent[:1]})
	}
	var b SendBatch
	for range 64 {
		b.Add(peer, &ds[0])
	}
	count := 0
	for i := range b.Trains {
		if n := len(b.Iov(&b.Trains[i])); n > MaxParts {
			t.Errorf("train %d has %d parts", i, n)
		}
		count += b.Trains[i].Count
	}
	if count != 64 {
		t.Errorf("%d datagrams in the burst, want 64", count)
	}
}

func TestSendBatchDoesNotAllocate(t *testing.T) {
	c := NewArena(make([]byte, ChunkBytes)).Take()
	ds := cut(c, 1400, 1400, 700)
	var b SendBatch
	n := testing.AllocsPerRun(100, func() {
		b.Reset()
		for range 40 {
			for i := range ds {
				b.Add(everybody, &ds[i])
			}
		}
	})
	if n != 0 {
		t.Errorf("%v allocations", n)
	}
}

func TestReceivedNext(t *testing.T) {
	buf := make([]byte, 2500)
	fill(buf)
	for _, c := range []struct {
		segment int
		want    []int
	}{{0, []int{2500}}, {2500, []int{2500}}, {3000, []int{2500}}, {1000, []int{1000, 1000, 500}}, {1250, []int{1250, 1250}}} {
		a := Received{Bytes: buf, SegmentBytes: c.segment}
		var got []byte
		var d []byte
		n := 0
		for rest := a.Bytes; len(rest) > 0; n++ {
			d, rest = a.Next(rest)
			if n >= len(c.want) || len(d) != c.want[n] {
				t.Fatalf("segment %d: datagram %d has %d bytes, want %v", c.segment, n, len(d), c.want)
			}
			got = append(got, d...)
		}
		if n != len(c.want) || !bytes.Equal(got, buf) {
			t.Errorf("segment %d: %d datagrams, want %v of the same bytes", c.segment, n, c.want)
		}
	}
}

func BenchmarkSendBatch(b *testing.B) {
	c := NewArena(make([]byte, ChunkBytes)).Take()
	var lengths []int
	for range 44 {
		lengths = append(lengths, 1472)
	}
	ds := cut(c, lengths...)
	var burst SendBatch
	for b.Loop() {
		burst.Reset()
		for i := range ds {
			burst.Add(everybody, &ds[i])
		}
	}
	b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/44, "ns/datagram")
}

func TestAddParts(t *testing.T) {
	headers, payload := []byte("1234"), []byte("payload")
	var b SendBatch
	add := func() {
		b.Reset()
		for i := range headers {
			b.AddParts(peer, headers[i:i+1], nil, payload)
		}
		b.AddParts(peer)
	}
	if allocs := testing.AllocsPerRun(10, add); allocs > 0 {
		t.Errorf("%v allocations", allocs)
	}
	if len(b.Trains) != 2 || b.Trains[0].Count != 4 || b.Trains[1].Count != 1 || b.Trains[1].Bytes != 0 {
		t.Fatalf("trains %+v, want one of 4 datagrams and an empty datagram", b.Trains)
	}
	for i := range headers {
		parts := b.Datagram(&b.Trains[0], i, nil)
		if len(parts) != 2 || len(parts[0]) != 1 || &parts[0][0] != &headers[i] || len(parts[1]) != len(payload) || &parts[1][0] != &payload[0] {
			t.Errorf("datagram %d is %q, or a copy", i, parts)
		}
	}
}

func TestWrongPiecesAreAnError(t *testing.T) {
	five := []byte("piece")
	for name, d := range map[string]Datagram{
		"no Bytes":     {Pieces: []Piece{{Bytes: five}, {At: 5, Bytes: five}}},
		"past the end": {Bytes: make([]byte, 10), Pieces: []Piece{{At: 6, Bytes: five}}},
		"overlapping":  {Bytes: make([]byte, 10), Pieces: []Piece{{Bytes: five}, {At: 4, Bytes: five}}},
		"descending":   {Bytes: make([]byte, 10), Pieces: []Piece{{At: 5, Bytes: five}, {Bytes: five}}},
		"negative":     {Bytes: make([]byte, 10), Pieces: []Piece{{At: -1, Bytes: five}}},
	} {
		var b SendBatch
		b.Add(peer, &d)
		b.AddAlone(peer, &d)
		if !errors.Is(b.Err(), ErrPieces) || len(b.Trains) > 0 {
			t.Errorf("%s: %d trains, %v", name, len(b.Trains), b.Err())
		}
		if b.Reset(); b.Err() != nil {
			t.Errorf("%s: the error outlasts Reset", name)
		}
	}
}

func TestDatagramsOfAPacket(t *testing.T) {
	for _, c := range []struct {
		bytes   string
		segment int
		want    string
	}{{"", 0, `[""]`}, {"abc", 0, `["abc"]`}, {"abcd", 2, `["ab" "cd"]`}, {"abcde", 2, `["ab" "cd" "e"]`}} {
		r := Received{Bytes: []byte(c.bytes), SegmentBytes: c.segment}
		if got := fmt.Sprintf("%q", slices.Collect(r.Datagrams())); got != c.want {
			t.Errorf("got %s, want %s", got, c.want)
		}
		for range r.Datagrams() {
			break // the loop panics if the iterator continues
		}
	}
}

// BenchmarkAddParts adds 500 datagrams, each with a header of its own and a shared payload.
func BenchmarkAddParts(b *testing.B) {
	const count, head = 500, 16
	headers, payload := make([]byte, count*head), make([]byte, 1200-head)
	var out SendBatch
	for b.Loop() {
		out.Reset()
		for i := range count {
			out.AddParts(peer, headers[i*head:][:head], payload)
		}
	}
	if t := out.Trains[0]; t.Count != MaxTrainBytes/1200 {
		b.Errorf("the first train is %+v", t)
	}
}

func TestDatagramAddedAfterCopyBringsNoOthersAlong(t *testing.T) {
	first, second := netip.MustParseAddrPort("127.0.0.1:1"), netip.MustParseAddrPort("127.0.0.1:2")
	var b SendBatch
	b.AddParts(netip.AddrPort{}, []byte("all"))
	b.AddParts(first, []byte("1st"))
	b.Copy([]netip.AddrPort{second})
	b.AddParts(second, []byte("2nd"))
	got := ""
	for _, train := range b.Trains {
		if train.To == second {
			got += string(bytes.Join(b.Iov(&train), nil))
		}
	}
	if want := "all2nd"; got != want {
		t.Errorf("the second address gets %q, want %q", got, want)
	}
}
