package core_test

import (
	"bytes"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"stampede/batch"
	"stampede/internal/protocol/core"
	"stampede/internal/protocol/member"
	"stampede/internal/protocol/seal"
	"stampede/order"
	"stampede/wire"
)

const cluster = 5

// newAlone returns a processor that forms a configuration by itself.
func newAlone(t *testing.T, s *seal.Sealer) *refusing {
	c := member.Config{
		Self: wire.Member{ID: 1, Incarnation: 1}, Cluster: cluster, ExpectCount: 1, StartTogether: true,
		Datagram: 1400, MaxMessage: 33 << 10, Window: 9, History: 9,
	}
	slab := func() *batch.Slab { return batch.NewSlab(batch.NewArena(make([]byte, 1<<20))) }
	memory := &order.Memory{Arrivals: slab(), Control: slab(), Pool: batch.NewPool(make([]byte, 1<<18), 1<<16)}
	r := &refusing{Core: core.New(core.Config{Member: c, Sealer: s}, memory, 1), now: 1}
	r.queue = core.NewTestQueue(t)
	return r
}

// joinOf returns a datagram of a processor, sealed if there is a key.
func joinOf(t *testing.T, id wire.ProcessorID, cluster uint64, keys ...seal.Key) []byte {
	t.Helper()
	body := (&wire.Join{Incarnation: 1, Version: 1, MinVersion: 1, MaxVersion: 1, MTU: 1400, Window: 9, History: 9, MaxMessage: 33 << 10}).AppendTo(nil)
	b := append(make([]byte, wire.HeaderBytes), body...)
	wire.PutHeader(b, &wire.Header{Kind: wire.KindJoin, Length: uint16(len(b)), Sender: id, Cluster: cluster})
	if len(keys) == 0 {
		wire.PutChecksum(b)
		return b
	}
	var in, out batch.SendBatch
	in.Add(netip.AddrPort{}, &batch.Datagram{Bytes: b})
	newSealer(t, 9, keys...).Seal(&in, &out)
	return out.Iov(&out.Trains[0])[0]
}

func newSealer(t *testing.T, seed byte, keys ...seal.Key) *seal.Sealer {
	t.Helper()
	s, err := seal.New(cluster, rand.NewChaCha8([32]byte{seed}), keys...)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// What arrives shows that keys or names differ. Each kind makes a problem at once, and
// ever more rarely after that. Refused datagrams are not answered.
func TestRefusedDatagramsMakeProblems(t *testing.T) {
	join := func(cluster uint64, keys ...seal.Key) []byte { return joinOf(t, 9, cluster, keys...) }
	one, two := seal.Key{1}, seal.Key{2}
	forged := join(cluster, one)
	forged[100]++
	next, nextClear := join(cluster, one), join(cluster)
	next[0], nextClear[0] = wire.Version+1, wire.Version+1
	from := netip.MustParseAddrPort("192.0.2.1:5000")
	for name, c := range map[string]struct {
		key  *seal.Key
		b    []byte
		want []string // nil = no problem
	}{
		"clear to sealed":         {&one, join(cluster), []string{"in the clear", one.ID().String(), "key file"}},
		"sealed to clear":         {nil, join(cluster, one), []string{one.ID().String(), "this processor has no key"}},
		"another key":             {&one, join(cluster, two), []string{one.ID().String(), two.ID().String(), "same key file"}},
		"forged":                  {&one, forged, []string{"forged or damaged"}},
		"another version":         {&one, next, []string{"another version of Stampede", "version 2", "version 1"}},
		"another version, clear":  {nil, nextClear, []string{"another version of Stampede", "same version"}},
		"another name, same key":  {&one, join(cluster+1, one), []string{"another cluster name"}},
		"another cluster":         {&one, join(cluster+1, two), nil},
		"another cluster, clear":  {&one, join(cluster + 1), nil},
		"another clear cluster":   {nil, join(cluster + 1), nil},
		"foreign traffic":         {&one, []byte("GET / HTTP/1.1\r\n\r\n"), nil},
		"what the processor uses": {&one, join(cluster, one), nil},
	} {
		var s *seal.Sealer
		if c.key != nil {
			s = newSealer(t, 1, *c.key)
		}
		e := newAlone(t, s)
		answers := 0
		for now := int64(1); now < 35*second; now += second {
			e.Receive(now, []batch.Received{{Bytes: bytes.Clone(c.b), From: from}})
			out, _ := e.Step(now, core.Input{Queue: e.queue})
			for _, train := range out.Trains {
				if train.To == from {
					answers++
				}
			}
		}
		if refused := name != "what the processor uses"; refused != (answers == 0) {
			t.Errorf("%s: %d answers", name, answers)
		}
		problems := e.Problems()
		if len(problems) != 2 && c.want != nil || len(problems) > 0 && c.want == nil {
			t.Errorf("%s: %d problems in 35 s: %v", name, len(problems), problems)
		}
		for _, p := range problems {
			for _, want := range c.want {
				if !strings.Contains(p.What, want) || p.Address != from || p.ID != 9 || p.Fatal {
					t.Errorf("%s: %+v, want %q", name, p, want)
				}
			}
		}
		if now := int64(35 * second); e.Refusal(now) == (core.Refusal{}) != slices.Contains([]string{"foreign traffic", "what the processor uses"}, name) || e.Refusal(now+20*second) != (core.Refusal{}) {
			t.Errorf("%s: refused: %+v", name, e.Refusal(now))
		}
		if len(e.Problems()) > 0 {
			t.Errorf("%s: problems are reported twice", name)
		}
	}
}

// refusing is a processor that refuses datagrams.
type refusing struct {
	*core.Core
	queue *core.Queue
	now   int64
}

const second = int64(1_000_000_000)

// newRefusing returns a processor whose settings name peers.
func newRefusing(t *testing.T, peers ...netip.AddrPort) *refusing {
	e := newAlone(t, newSealer(t, 1, seal.Key{1}))
	e.SetSeeds(peers)
	return e
}

// get receives a datagram more often than a network would repeat it, and returns the addresses of the problems that it makes.
func (r *refusing) get(b []byte, from netip.AddrPort) (found []netip.AddrPort) {
	for range 4 {
		r.Receive(r.now, []batch.Received{{Bytes: bytes.Clone(b), From: from}})
	}
	for _, p := range r.Problems() {
		found = append(found, p.Address)
	}
	return found
}

func TestRefusalTellsListedHostsFromStrangers(t *testing.T) {
	listed := netip.MustParseAddrPort("192.0.2.8:5000")
	for _, from := range []netip.AddrPort{listed, netip.MustParseAddrPort("192.0.2.9:5000")} {
		r := newRefusing(t, listed)
		for ; r.now < 5*second; r.now += second {
			r.get(joinOf(t, 8, cluster, seal.Key{2}), from)
		}
		if got := r.Refusal(r.now); got.Stranger != (from != listed) || !strings.Contains(got.Text, "another cluster") {
			t.Errorf("%v: %+v", from, got)
		}
	}
}

// A datagram whose header was damaged is not taken for one with another key or version.
func TestDamageIsNoOtherKey(t *testing.T) {
	r, from := newRefusing(t), netip.MustParseAddrPort("192.0.2.8:5000")
	valid, damaged := joinOf(t, 8, cluster, seal.Key{1}), joinOf(t, 8, cluster, seal.Key{1})
	damaged[0] ^= 2 // the version
	r.Receive(r.now, []batch.Received{{Bytes: bytes.Clone(damaged), From: from}})
	for ; r.now < 30*second; r.now += second / 10 {
		if found := append(r.get(valid, from), r.get(damaged, from)...); len(found) > 0 || r.Refusal(r.now).Text != "" {
			t.Fatalf("reported: %v, %+v", found, r.Refusal(r.now))
		}
	}
	r.now += second
	if len(r.get(damaged, from)) != 1 {
		t.Error("another version is not reported, although no valid datagrams come any more")
	}
}

// Host 8 has a wrong key for an hour and is repaired. Then host 9 has one: it is named at once.
// Later, host 8 has one again.
func TestRefusalsOfEachHost(t *testing.T) {
	r := newRefusing(t)
	eight, nine := netip.MustParseAddrPort("192.0.2.8:5000"), netip.MustParseAddrPort("192.0.2.9:5000")
	reports := func(until int64, b []byte, from netip.AddrPort) (at []int64) {
		for begin := r.now; r.now < until*second; r.now += second {
			if found := r.get(b, from); len(found) > 0 {
				at = append(at, (r.now-begin)/second)
			}
			if r.now-begin > 10*second && !strings.HasPrefix(r.Refusal(r.now).Text, from.String()) {
				t.Fatalf("at %d s, %v is refused, and the reason is %q", r.now/second, from, r.Refusal(r.now).Text)
			}
		}
		return at
	}
	two, three := seal.Key{2}, seal.Key{3}
	wrong8, wrong9 := joinOf(t, 8, cluster, two), joinOf(t, 9, cluster, three)
	want := []int64{0, 10, 50, 210, 850}
	for i, got := range [][]int64{reports(3000, wrong8, eight), reports(6000, wrong9, nine), reports(9000, wrong8, eight)} {
		if !slices.Equal(got, want) {
			t.Errorf("%d: reported after %v s, want %v", i, got, want)
		}
	}
	if text := r.Refusal(r.now).Text; !strings.Contains(text, two.ID().String()) {
		t.Error(text)
	}
	// The reason changes, but the host does not.
	r.now += 11 * second
	r.get(wrong9, eight)
	if text := r.Refusal(r.now).Text; !strings.Contains(text, three.ID().String()) {
		t.Error(text)
	}
}

// An outsider sends datagrams from many false addresses for an hour. The log stays short, and names
// each peer with a wrong key at once.
func TestRefusalsOfFalseAddresses(t *testing.T) {
	peer := netip.MustParseAddrPort("192.0.2.9:5000")
	r := newRefusing(t, peer)
	forged := [][]byte{joinOf(t, 7, cluster), joinOf(t, 7, cluster, seal.Key{2}), joinOf(t, 7, cluster+1, seal.Key{1})}
	reports := 0
	for i := range uint32(36_000) {
		from := netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, byte(i >> 16), byte(i >> 8), byte(i)}), 5000)
		reports += len(r.get(forged[i%3], from))
		r.now += second / 10
		if i == 30_000 {
			if found := r.get(joinOf(t, 9, cluster, seal.Key{3}), peer); !slices.Equal(found, []netip.AddrPort{peer}) {
				t.Errorf("reported: %v", found)
			}
			if text := r.Refusal(r.now).Text; !strings.HasPrefix(text, peer.String()) {
				t.Error(text)
			}
		}
	}
	if reports < 3*60 || reports > 3*120 || r.Sources() > 3*core.MaxStrangers+1 {
		t.Errorf("%d reports in an hour, %d sources remembered", reports, r.Sources())
	}
}

func TestCorosyncIsToldFromATestOfThePort(t *testing.T) {
	listed := netip.MustParseAddrPort("192.0.2.8:5405")
	otherPort, otherHost := netip.MustParseAddrPort("192.0.2.8:40000"), netip.MustParseAddrPort("192.0.2.9:5405")
	for name, c := range map[string]struct {
		from   netip.AddrPort
		start  string // the other bytes are random
		length int
		want   bool
	}{
		"knet":                    {listed, "\x01\x81", 30, true},
		"knet with encryption":    {listed, "", 80, true},
		"udpu":                    {otherPort, "\x70\xc0\x03", 100, true},
		"another cluster's knet":  {otherHost, "", 80, false},
		"another cluster's udpu":  {otherHost, "\x70\xc0\x03", 100, false},
		"one byte from that port": {listed, "", 1, false},
		"a line of text":          {otherPort, "is this port open?", 40, false},
		"a long test":             {otherPort, "X", 1000, false},
	} {
		r, random, reports := newRefusing(t, listed), rand.NewChaCha8([32]byte{}), 0
		for range 5 {
			b := make([]byte, c.length)
			random.Read(b)
			copy(b, c.start)
			r.now += second
			reports += len(r.get(b, c.from))
		}
		if got := r.Refusal(r.now); strings.Contains(got.Text, "runs Corosync") != c.want || got.Ours != c.want || (reports == 1) != c.want {
			t.Errorf("%s: %+v, with %d reports", name, got, reports)
		}
	}
}
