package quorum

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"testing"
	"time"

	"stampede/evs/engine"
	"stampede/internal/testkit/testenv"
)

const (
	tick           = 5 * time.Millisecond // time that a datagram takes
	failureTimeout = 100 * time.Millisecond
	pollInterval   = 10 * tick
	deviceTimeout  = 200 * time.Millisecond
	masterLease    = deviceTimeout + 8*failureTimeout // others count a master's vote until they notice its failure
)

// world runs whole processors with their quorum in simulated time, through partitions, losses and crashes.
type world struct {
	hosts      []*host
	settings   Settings
	masterWins bool
	next       []uint32 // votes in the file that hosts reload, each at a time of its own; they never crash then
	careless   bool     // the arbiter votes for everybody

	random  *rand.Rand
	now     time.Duration
	loss    float64
	minor   int // ticks in which a host was quorate without a majority of the hosts
	starts  uint64
	transit []datagram
}

type host struct {
	id, votes uint32
	processor *engine.Processor // nil while the host is down
	quorum    *Machine
	ring      Ring
	side      int  // hosts on the same side reach each other
	cutOff    bool // the device does not reach the arbiter, and does not poll
	doomed    bool // the forecast has said that the ring loses, and the count is still to come

	// What the arbiter remembers of the host:
	granted Ring
	until   time.Duration
}

type datagram struct {
	from *host
	engine.Datagram
}

func (h *host) address() netip.AddrPort {
	return netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 0, 0, byte(h.id)}), 1)
}

func (w *world) start(t *testing.T, h *host) {
	w.starts++
	c := engine.Config{ID: engine.ID(h.id), Address: h.address(), Expect: len(w.hosts), FailureTimeout: failureTimeout, MaxMessageBytes: 1 << 10, Incarnation: w.starts << 32}
	for _, other := range w.hosts {
		c.Peers = append(c.Peers, other.address())
	}
	var err error
	if h.processor, err = engine.New(c); err != nil {
		t.Fatal(err)
	}
	s := w.settings
	s.Votes = h.votes
	h.quorum, h.ring = New(h.id, s), Ring{}
	h.quorum.RegisterDevice(w.settings.DeviceVotes > 0)
	h.quorum.SetMasterWins(w.masterWins)
}

func (w *world) reload(h *host) {
	s := w.settings
	s.Votes, s.Expected, s.HostVotes = w.next[h.id-1], s.DeviceVotes, byID(w.next)
	for _, votes := range w.next {
		s.Expected += votes
	}
	h.quorum.Configure(s)
}

func byID(votes []uint32) map[uint32]uint32 {
	m := map[uint32]uint32{}
	for i, v := range votes {
		m[uint32(i+1)] = v
	}
	return m
}

// ask is the arbiter. It votes for a ring unless a host may still hold its vote for another one.
func (w *world) ask(h *host) bool {
	for _, other := range w.hosts {
		if other.until > w.now && other.granted != h.ring && (other != h || w.masterWins) && !w.careless {
			if !w.masterWins {
				h.until = 0
			}
			return false
		}
	}
	if h.granted, h.until = h.ring, w.now+deviceTimeout; w.masterWins {
		h.until = w.now + masterLease
	}
	return true
}

func (w *world) step(t *testing.T) {
	w.now += tick
	arrivals := w.transit
	w.transit = nil
	for _, d := range arrivals {
		if to := w.hosts[d.To.Addr().As4()[3]-1]; to.processor != nil && to.side == d.from.side && w.random.Float64() >= w.loss {
			to.processor.Receive(w.now, d.from.address(), d.Bytes)
		}
	}
	for _, h := range w.hosts {
		if h.processor != nil {
			w.stepHost(t, h)
		}
	}
}

func (w *world) stepHost(t *testing.T, h *host) {
	for _, d := range h.processor.Step(w.now) {
		w.transit = append(w.transit, datagram{h, d})
	}
	for e := range h.processor.Events() {
		switch e.Kind {
		case engine.Regular:
			var ids []uint32
			for _, m := range e.Config.Members {
				ids = append(ids, uint32(m.ID))
			}
			h.ring = Ring{ids[0], e.Config.ID.Epoch}
			wasQuorate := h.quorum.Result().Quorate
			h.quorum.Change(int64(w.now), h.ring, ids)
			h.doomed = wasQuorate && !MayWin(h.quorum.Forecast(), ids)
		case engine.Deliver:
			h.quorum.Receive(uint32(e.Sender.ID), e.Payload)
		}
		if h.doomed && h.isQuorate() {
			t.Errorf("at %v, host %d wins against the forecast: %+v", w.now, h.id, h.quorum.Result())
		}
		h.doomed = h.doomed && !h.quorum.Decided()
	}
	if w.settings.DeviceVotes > 0 && h.ring != (Ring{}) && !h.cutOff && w.now%pollInterval == 0 {
		h.quorum.Poll(int64(w.now), h.ring, w.ask(h))
	}
	h.quorum.Step(int64(w.now))
	if message := h.quorum.Outgoing(); message != nil {
		if _, err := h.processor.Send(engine.Agreed, message); err != nil {
			t.Fatal(err)
		}
	}
}

func (h *host) isQuorate() bool {
	return h.processor != nil && h.quorum.Decided() && h.quorum.Result().Quorate
}

// check is the rule: two parts without a common member are not quorate at the same time.
func (w *world) check() error {
	quorate := slices.DeleteFunc(slices.Clone(w.hosts), func(h *host) bool { return !h.isQuorate() })
	for _, a := range quorate {
		x := a.quorum.Result()
		if 2*len(x.Members) <= len(w.hosts) {
			w.minor++
		}
		for _, b := range quorate {
			if y := b.quorum.Result(); !slices.ContainsFunc(x.Members, func(id uint32) bool { return slices.Contains(y.Members, id) }) {
				return fmt.Errorf("at %v, host %d has %+v, and host %d has %+v", w.now, a.id, x, b.id, y)
			}
		}
	}
	return nil
}

func (w *world) fault(t *testing.T) {
	switch h := w.hosts[w.random.IntN(len(w.hosts))]; w.random.IntN(8) {
	case 0:
		if w.next == nil {
			h.processor = nil
		} else {
			w.reload(h)
		}
	case 1:
		h.cutOff = !h.cutOff
	case 2:
		w.loss = 0.1 - w.loss
	default:
		sides := 1 + w.random.IntN(3)
		for _, h := range w.hosts {
			if h.side = w.random.IntN(sides); h.processor == nil {
				w.start(t, h)
			}
		}
	}
}

// run returns the first violation of the rule. Without one, all hosts must be quorate when the faults have ended.
func (w *world) run(t *testing.T, votes []uint32, seed uint64) error {
	w.random = rand.New(rand.NewPCG(seed, 0))
	w.settings.DeviceTimeout, w.settings.DeviceSyncTimeout = int64(deviceTimeout), int64(3*deviceTimeout)
	w.settings.HostVotes = byID(votes)
	for i := range votes {
		w.hosts = append(w.hosts, &host{id: uint32(i + 1), votes: votes[i]})
	}
	heal := func() {
		w.loss = 0
		for _, h := range w.hosts {
			if h.side, h.cutOff = 0, false; h.processor == nil {
				w.start(t, h)
			}
		}
	}
	for heal(); w.now < 15*time.Second; w.step(t) {
		if w.random.IntN(80) == 0 {
			w.fault(t)
		}
		if err := w.check(); err != nil {
			return err
		}
	}
	heal()
	for _, h := range w.hosts[:len(w.next)] {
		w.reload(h)
	}
	for end := w.now + 10*time.Second; slices.ContainsFunc(w.hosts, func(h *host) bool { return !h.isQuorate() }); w.step(t) {
		if w.now > end {
			t.Fatalf("seed %d: some host is not quorate long after the last fault", seed)
		}
	}
	return nil
}

func TestTwoPartsAreNeverQuorate(t *testing.T) {
	testenv.OnRequest(t)
	checkWorlds(t, 2)
}

func TestTwoPartsAreNeverQuorateInManyWorlds(t *testing.T) {
	testenv.Long(t)
	checkWorlds(t, 12)
}

func checkWorlds(t *testing.T, seeds uint64) {
	for name, c := range map[string]struct {
		world
		votes    []uint32
		minority bool // half of the hosts, or fewer, can be quorate
	}{
		"three hosts":        {world{settings: Settings{Expected: 3}}, []uint32{1, 1, 1}, false},
		"wait for all":       {world{settings: Settings{Expected: 4, WaitForAll: true}}, []uint32{1, 1, 1, 1}, false},
		"unequal votes":      {world{settings: Settings{Expected: 6}}, []uint32{3, 1, 1, 1}, true},
		"tie breaker":        {world{settings: Settings{Expected: 4, Tie: first, BreakTies: true}}, []uint32{1, 1, 1, 1}, true},
		"moving tie breaker": {world{settings: Settings{Expected: 4, Tie: lowest, BreakTies: true}}, []uint32{1, 1, 1, 1}, true},
		"two and a device":   {world{settings: Settings{Expected: 3, DeviceVotes: 1}}, []uint32{1, 1}, true},
		"device for a host":  {world{settings: Settings{Expected: 5, DeviceVotes: 2}}, []uint32{1, 1, 1}, true},
		"votes are added":    {world{settings: Settings{Expected: 3}, next: []uint32{1, 1, 3}}, []uint32{1, 1, 1}, true},
		"votes move":         {world{settings: Settings{Expected: 6}, next: []uint32{1, 1, 1, 4}}, []uint32{3, 1, 1, 1}, true},
		"master wins":        {world{settings: Settings{Expected: 5, DeviceVotes: 1}, masterWins: true}, []uint32{1, 1, 1, 1}, true},
	} {
		t.Run(name, func(t *testing.T) {
			minor := 0
			for seed := range seeds {
				w := c.world
				if err := w.run(t, c.votes, seed); err != nil {
					t.Fatalf("seed %d: %v", seed, err)
				}
				minor += w.minor
			}
			if c.minority != (minor > 0) {
				t.Errorf("a minority was quorate in %d ticks", minor)
			}
		})
	}
}

func TestTheRuleCanFail(t *testing.T) {
	for name, w := range map[string]world{
		"two_node":         {settings: Settings{Expected: 2, TwoNode: true, WaitForAll: true}},
		"careless arbiter": {settings: Settings{Expected: 3, DeviceVotes: 1}, careless: true},
	} {
		var err error
		for seed := uint64(0); err == nil && seed < 20; seed++ {
			fresh := w
			err = fresh.run(t, []uint32{1, 1}, seed)
		}
		if err == nil {
			t.Errorf("%s: two parts were never quorate", name)
		}
	}
}
