package seal

import (
	"bytes"
	"crypto/subtle"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"testing"

	"stampede/batch"
	"stampede/wire"
)

const cluster = 77

// world has the configurations that the processors of a test take part in, by tag.
type world map[uint64][]wire.Salt

func (w world) salts(tag uint64) (wire.ConfigID, []wire.Salt) {
	return wire.ConfigID{Epoch: tag, Rep: 1}, w[tag]
}

// begin lets the members 1, 2 and 3 begin a configuration.
func (w world) begin(r *rand.Rand, tag uint64) {
	for id := range wire.ProcessorID(3) {
		s := wire.Salt{Member: id + 1}
		for i := range s.Bytes {
			s.Bytes[i] = byte(r.Uint32())
		}
		w[tag] = append(w[tag], s)
	}
}

func (w world) sealer(t testing.TB, seed byte, keys ...Key) *Sealer {
	s, err := New(cluster, rand.NewChaCha8([32]byte{seed}), keys...)
	if err != nil {
		t.Fatal(err)
	}
	s.Salts = w.salts
	return s
}

// two returns two processors that take part in the configuration 5 and have the key {1}.
func two(t testing.TB) (from, to *Sealer) {
	w := world{}
	w.begin(rand.New(rand.NewPCG(1, 2)), 5)
	return w.sealer(t, 1, Key{1}), w.sealer(t, 2, Key{1})
}

// datagram returns a datagram of sender 1 in the configuration 5, in the clear.
func datagram(k wire.Kind, seq uint64, body string) []byte {
	b := append(make([]byte, wire.HeaderBytes), body...)
	wire.PutHeader(b, &wire.Header{
		Kind: k, Length: uint16(len(b)), Backlog: 1, Sender: 1, Cluster: cluster, Config: 5,
		Seq: seq, Aru: 2, Released: 3, Stable: 4, First: 5,
	})
	return b
}

// sealed returns a copy of the datagram b, sealed by s. Pieces of b may lie elsewhere.
func sealed(s *Sealer, b []byte, pieces ...batch.Piece) []byte {
	var in, out batch.SendBatch
	in.Add(netip.AddrPort{}, &batch.Datagram{Bytes: b, Pieces: pieces})
	s.Seal(&in, &out)
	if len(out.Trains) == 0 {
		return nil
	}
	return bytes.Clone(bytes.Join(out.Iov(&out.Trains[0]), nil))
}

func TestOpenReturnsWhatWasSealed(t *testing.T) {
	from, to := two(t)
	for k := wire.KindStream; k < wire.NumKinds; k++ {
		for _, body := range []string{"", "x", "a body that is longer than one block of the cipher"} {
			d := datagram(k, uint64(len(body))+1, body)
			b := sealed(from, d)
			if len(b) != len(d)+Overhead(k) || len(body) > 1 && bytes.Contains(b, []byte(body)) {
				t.Errorf("%v: %d bytes became %x", k, len(d), b)
			}
			if got, v := to.Open(b); v != wire.OK || !bytes.Equal(got, d) {
				t.Errorf("%v with %d bytes: %v\n%x, want\n%x", k, len(body), v, got, d)
			}
		}
	}
}

// Repairs have the same bytes, whoever sends them, and in how many parts they lie in memory.
// Otherwise a nonce would be used for two datagrams.
func TestRepairIsTheSameDatagram(t *testing.T) {
	from, to := two(t)
	d := datagram(wire.KindStream, 9, "a payload that was lent")
	first := sealed(from, d)
	lent := batch.Piece{At: 80, Bytes: bytes.Clone(d[80:85])}
	holed := append(append(bytes.Clone(d[:80]), "?????"...), d[85:]...)
	for name, again := range map[string][]byte{
		"the sender":             sealed(from, d),
		"the sender, from parts": sealed(from, holed, lent),
		"another member":         sealed(to, d),
	} {
		if !bytes.Equal(again, first) {
			t.Errorf("%s sends\n%x after\n%x", name, again, first)
		}
	}
}

// No bit can be changed. What is refused changes nothing: the genuine datagram is accepted
// afterwards.
func TestForgedDatagramsAreRefused(t *testing.T) {
	from, to := two(t)
	for _, k := range []wire.Kind{wire.KindStream, wire.KindNack, wire.KindJoin} {
		b := sealed(from, datagram(k, 3, "body"))
		refused := func(what string, forged []byte) {
			if _, v := to.Open(forged); v == wire.OK || v == wire.Replayed {
				t.Errorf("%v, %s: %v", k, what, v)
			}
		}
		for bit := range 8 * len(b) {
			forged := bytes.Clone(b)
			forged[bit/8] ^= 1 << (bit % 8)
			refused(fmt.Sprintf("bit %d of byte %d changed", bit%8, bit/8), forged)
		}
		for n := range b {
			cut := bytes.Clone(b[:n])
			refused(fmt.Sprintf("cut to %d bytes", n), cut)
			if n >= wire.HeaderBytes {
				wire.MarkSealed(cut, n, wire.KeyOf(b))
				refused(fmt.Sprintf("cut to %d bytes with that length", n), cut)
			}
		}
		if _, v := to.Open(b); v != wire.OK {
			t.Errorf("%v: the genuine datagram is refused: %v", k, v)
		}
	}
}

func TestVerdicts(t *testing.T) {
	from, to := two(t)
	change := func(b []byte, at int, to byte) []byte {
		b = bytes.Clone(b)
		b[at] = to
		return b
	}
	ackDatagram := datagram(wire.KindAck, 3, "ack")
	b := sealed(from, ackDatagram)
	other := world{5: {{Member: 1}}}
	for _, c := range []struct {
		what string
		b    []byte
		want wire.Verdict
	}{
		{"nothing", nil, wire.Short},
		{"another version", change(b, 0, 9), wire.BadVersion},
		{"another cluster", change(b, 16, 9), wire.BadCluster},
		{"in the clear", ackDatagram, wire.NotSealed},
		{"unknown kind", change(b, 1, wire.NumKinds), wire.BadKind},
		{"no kind", change(b, 1, 0), wire.BadKind},
		{"another configuration", change(b, 24, 6), wire.BadConfig},
		{"no member", change(b, 12, 9), wire.BadConfig},
		{"counter out of reach", change(b, len(b)-1, 1), wire.BadNumber},
		{"another key", sealed(other.sealer(t, 1, Key{2}), ackDatagram), wire.NoKey},
		{"other salts", sealed(other.sealer(t, 1, Key{1}), ackDatagram), wire.BadSeal},
		{"genuine", b, wire.OK},
		{"again", b, wire.Replayed},
	} {
		if _, v := to.Open(bytes.Clone(c.b)); v != c.want {
			t.Errorf("%s: %v, want %v", c.what, v, c.want)
		}
	}
	if b := sealed(from, change(ackDatagram, 24, 6)); b != nil {
		t.Errorf("a datagram of a configuration that has ended is sent: %x", b)
	}
}

// detector fails if one key and nonce seal two datagrams. It tells them by their key stream: what
// the cipher has added to the first bytes that it encrypts.
type detector map[[16]byte]string

func (d detector) see(t *testing.T, sealed, clear []byte) {
	var keyStream [16]byte
	subtle.XORBytes(keyStream[:], sealed[wire.ClearBytes:][:len(keyStream)], clear[wire.ClearBytes:])
	if old, ok := d[keyStream]; ok && old != string(sealed) {
		t.Fatalf("one key and nonce have sealed two datagrams:\n%x\n%x", old, sealed)
	}
	d[keyStream] = string(sealed)
}

// Whatever happens to keys and configurations, no nonce is used for two datagrams, and what
// one processor seals, the other opens.
func TestNoNonceIsUsedTwice(t *testing.T) {
	for seed := range uint64(50) {
		r := rand.New(rand.NewPCG(seed, 1))
		w, seen := world{}, detector{}
		w.begin(r, 5)
		keys := []Key{{1}, {2}, {3}}
		from, to := w.sealer(t, 1, keys[0]), w.sealer(t, 2, keys[0])
		tag, seq := uint64(5), uint64(0)
		for range 300 {
			switch r.IntN(12) {
			case 0: // the next configuration
				w.begin(r, tag+1)
				from.configuration(tag + 1)
				delete(w, tag)
				tag, seq = tag+1, 0
			case 1: // an attempt that fails
				failed := 1000 + r.Uint64()/2
				w.begin(r, failed)
				from.configuration(failed)
				delete(w, failed)
			case 2: // another key, which may have been in use before
				k := keys[r.IntN(len(keys))]
				if from.findKey(k.ID()) < 0 {
					for _, s := range []*Sealer{from, to} {
						if len(s.Keys()) == MaxKeys {
							if err := s.Drop(s.Keys()[1]); err != nil {
								t.Fatal(err)
							}
						}
						if err := s.Add(k); err != nil {
							t.Fatal(err)
						}
					}
				}
				if err := from.Use(k.ID()); err != nil {
					t.Fatal(err)
				}
				if err := to.Use(k.ID()); err != nil {
					t.Fatal(err)
				}
			default:
				kind := []wire.Kind{wire.KindStream, wire.KindAck, wire.KindNack, wire.KindJoin}[r.IntN(4)]
				if kind == wire.KindStream {
					seq++
				}
				d := datagram(kind, seq, fmt.Sprint("body ", r.Uint64()))
				wire.PutHeader(d, &wire.Header{Kind: kind, Length: uint16(len(d)), Sender: 1, Cluster: cluster, Config: tag, Seq: seq})
				b := sealed(from, d)
				seen.see(t, b, d)
				if _, v := to.Open(b); v != wire.OK {
					t.Fatalf("seed %d: %v: %v", seed, kind, v)
				}
			}
		}
		if len(from.configurations) > 3 {
			t.Errorf("seed %d: %d configurations are kept", seed, len(from.configurations))
		}
	}
}

// A sender gets a new key every numbersPerKey datagrams. Datagrams that overtake each other at
// this point are opened.
func TestKeysOfLongStreams(t *testing.T) {
	from, to := two(t)
	received := uint64(0)
	to.Received = func(tag uint64, id wire.ProcessorID) uint64 { return received }
	for number := uint64(1); number < 4*numbersPerKey; number += reach / 2 {
		for _, n := range []uint64{number, number + reach/4, number - min(number-1, reach/2)} {
			if _, v := to.Open(sealed(from, datagram(wire.KindStream, n, "body"))); v != wire.OK {
				t.Errorf("number %d: %v", n, v)
			}
		}
		received = number
	}
	one, other := &from.configurations[0].senders[0].keys[0][stream][0], datagram(wire.KindStream, 1, "")
	if one.epoch == 0 {
		t.Error("there is only one key")
	}
	if _, v := to.Open(sealed(from, other)); v != wire.BadNumber {
		t.Errorf("a number far back: %v", v)
	}
}

// Forged numbers must not make a processor derive a key for each, which takes as long as to
// open several datagrams. That holds also for datagrams in its own name, which it never
// receives otherwise.
func TestForgedNumbersCostLittle(t *testing.T) {
	from, to := two(t)
	r := rand.New(rand.NewPCG(1, 2))
	for _, k := range []wire.Kind{wire.KindStream, wire.KindAck} {
		for id := byte(1); id <= 3; id++ {
			good := sealed(from, datagram(k, 1, "body"))
			good[12] = id
			b := make([]byte, len(good))
			number := b[32:40]
			if k == wire.KindAck {
				number = b[len(b)-8:]
			}
			if n := testing.AllocsPerRun(1000, func() {
				copy(b, good)
				for i := range number[:1+r.IntN(8)] {
					number[i] = byte(r.Uint32())
				}
				if _, v := to.Open(b); v != wire.BadSeal && v != wire.BadNumber {
					t.Fatal(v)
				}
			}); n > 0 {
				t.Errorf("%v from %d: %v allocations for each", k, id, n)
			}
		}
	}
}

// A member that knows the key lies about the numbers of another one. Its genuine datagrams are
// accepted again, at the latest after some Acks in both directions.
func TestFalseNumbersHeal(t *testing.T) {
	for _, lies := range []int{1, 2, 10} {
		w := world{}
		w.begin(rand.New(rand.NewPCG(1, 2)), 5)
		one, two, liar := w.sealer(t, 1, Key{1}), w.sealer(t, 2, Key{1}), w.sealer(t, 3, Key{1})
		ack := func(from, to *Sealer, id byte) ([]byte, wire.Verdict) {
			d := datagram(wire.KindAck, 1, "body")
			d[12] = id
			b := sealed(from, d)
			_, v := to.Open(bytes.Clone(b))
			return b, v
		}
		recorded, v := ack(one, two, 1)
		if v != wire.OK {
			t.Fatal(v)
		}
		liar.Skip(1000)
		for range lies {
			if _, v := ack(liar, two, 1); v != wire.OK {
				t.Fatalf("the lie is not accepted: %v", v)
			}
			liar.Skip(reach - 2)
			// The same with datagrams of the stream.
			number := uint64(lies) * (reach - 1)
			two.Open(sealed(liar, datagram(wire.KindStream, number, "lie")))
		}
		if _, v := two.Open(sealed(one, datagram(wire.KindStream, 1, "body"))); v != wire.OK {
			t.Errorf("%d lies: a genuine datagram of the stream: %v", lies, v)
		}
		acks := 1
		for ; ; acks++ {
			if _, v := ack(two, one, 2); v != wire.OK {
				t.Fatalf("%d lies: an Ack to the victim: %v", lies, v)
			}
			if _, v := ack(one, two, 1); v == wire.OK {
				break
			} else if acks > 20*lies {
				t.Fatalf("%d lies: the victim is refused for ever: %v", lies, v)
			}
		}
		t.Logf("%d lies: accepted after %d Acks", lies, acks)
		if _, v := two.Open(recorded); v == wire.OK {
			t.Error("a replay is accepted")
		}
	}
}

// A member sends many Acks to one other only. The third one, which has opened none of them,
// accepts the next one that it gets.
func TestAcksToOneMember(t *testing.T) {
	w := world{}
	w.begin(rand.New(rand.NewPCG(1, 2)), 5)
	from, sequencer, to := w.sealer(t, 1, Key{1}), w.sealer(t, 2, Key{1}), w.sealer(t, 3, Key{1})
	d := datagram(wire.KindAck, 1, "")
	answer := bytes.Clone(d)
	answer[12] = 2
	for range 50 {
		from.Skip(maxLeap - 1) // instead of sending so many
		if _, v := sequencer.Open(sealed(from, d)); v != wire.OK {
			t.Fatal(v)
		}
		if _, v := to.Open(sealed(sequencer, answer)); v != wire.OK {
			t.Fatal(v)
		}
	}
	if _, v := to.Open(sealed(from, d)); v != wire.OK {
		t.Error(v)
	}
}

// Equal random bytes, as two copies of a virtual machine may draw them, give equal nonces only
// to equal datagrams.
func TestNoncesOfEqualRandomBytes(t *testing.T) {
	nonce := func(body string) string {
		s, _ := two(t) // with the same source of random bytes each time
		b := sealed(s, datagram(wire.KindJoin, 1, body))
		return string(b[len(b)-nonceBytes[membership]:])
	}
	one, again, two := nonce("one"), nonce("one"), nonce("two")
	if one == two || one != again {
		t.Error("the nonce does not depend on the datagram alone")
	}
}

func TestWindow(t *testing.T) {
	r := rand.New(rand.NewPCG(3, 4))
	var w window
	seen, newest := map[uint64]bool{}, uint64(0)
	for range 100_000 {
		n := newest + 70 - min(newest, r.Uint64N(1200))
		if r.IntN(1000) == 0 {
			n += r.Uint64N(5000)
		}
		want := !seen[n] && n+WindowNumbers > newest
		if got := w.accept(n); got != want {
			t.Fatalf("accept(%d) = %v after %d", n, got, newest)
		}
		seen[n], newest = true, max(newest, n)
	}
	if w.accept(1<<64 - 1); w.accept(1<<64 - 1) {
		t.Error("the highest number is accepted twice")
	}
}

// A processor that seals with the key 1 can question another one that has the key 2 only.
func TestPutKey(t *testing.T) {
	w := world{}
	from, to := w.sealer(t, 1, Key{1}, Key{2}), w.sealer(t, 2, Key{2})
	two := Key{2}
	question := datagram(wire.KindChallenge, 0, "question")
	wire.PutKey(question, uint32(two.ID()))
	if _, v := to.Open(sealed(from, question)); v != wire.OK {
		t.Error(v)
	}
}

func TestKeyring(t *testing.T) {
	w := world{}
	s := w.sealer(t, 1, Key{1}, Key{2})
	one, two, three := Key{1}, Key{2}, Key{3}
	for _, c := range []struct {
		what string
		err  error
		fine bool
	}{
		{"no keys", func() error { _, err := New(1, nil); return err }(), false},
		{"a third key", s.Add(three), false},
		{"use an unknown key", s.Use(three.ID()), false},
		{"drop an unknown key", s.Drop(three.ID()), false},
		{"drop the key that seals", s.Drop(one.ID()), false},
		{"use the second key", s.Use(two.ID()), true},
		{"drop the first key", s.Drop(one.ID()), true},
		{"add a key again", s.Add(two), false},
		{"add a third key", s.Add(three), true},
	} {
		if (c.err == nil) != c.fine {
			t.Errorf("%s: %v", c.what, c.err)
		}
	}
	if ids := s.Keys(); len(ids) != 2 || ids[0] != two.ID() || ids[1] != three.ID() {
		t.Errorf("%v", ids)
	}
}

func TestClearDatagramBytes(t *testing.T) {
	for sealed, clear := range map[int]int{
		1472: 1448, // nothing is left
		8972: 8872, // 76 of 8908
		1400: 1376, // 56 of 1336 would be too many
		512:  488,
	} {
		if got := ClearDatagramBytes(sealed); got != clear {
			t.Errorf("%d bytes: %d before they are sealed, want %d", sealed, got, clear)
		}
	}
}
