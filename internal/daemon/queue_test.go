package daemon

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"stampede/evs"
	"stampede/internal/testkit/bubble"
)

// queuedBytes returns how much waits in the queues of the clients with these handles, or of all.
func (r *rig) queuedBytes(handles ...*evs.Handle) (n int64) {
	for _, c := range r.s.clientList() {
		if c.welcomed.Load() && (handles == nil || slices.ContainsFunc(handles, func(h *evs.Handle) bool { return h.ID() == c.handle.ID() })) {
			n += c.events.bytes.Load()
		}
	}
	return n
}

// TestFallingBehind: clients stop reading until events wait in their queues, and read on. Meanwhile they join and leave
// groups and lend messages. Each misses no event, and receives them in order.
func TestFallingBehind(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		const groups, clients, rounds = 4, 12, 5
		seed := rand.Uint64()
		t.Log("seed", seed)
		r := newRig(t, ServerOptions{})
		before := countResources(t)
		var done atomic.Bool
		var wg sync.WaitGroup
		for k := range clients {
			wg.Go(func() {
				c := pausingClient{t: t, r: r, rand: rand.New(rand.NewPCG(seed, uint64(k))), next: map[evs.Group]uint64{}, gaps: map[evs.Group]int{}, changes: k%2 == 0}
				h, err := evs.Dial(testContext(t), r.socket, evs.HandleOptions{GroupChanges: c.changes, AllGroups: k == 1, SocketOnly: k%3 == 0})
				if err != nil {
					t.Error(err)
					return
				}
				defer h.Close()
				c.h, c.all = h, k == 1
				for range rounds {
					c.change()
					eventually(t, "a queue", func() bool { return r.queuedBytes(h) > 0 })
					c.change()
					c.lend()
					c.read(func() bool { return r.queuedBytes(h) == 0 && len(c.lent) == 0 })
				}
			})
		}
		go func() { wg.Wait(); done.Store(true) }()
		sender, err := r.p.Handle(evs.HandleOptions{})
		must(t, err)
		for k, ctx := uint64(0), testContext(t); !done.Load(); k++ {
			// The clients must not be disconnected. Those without a queue read nothing until more messages come.
			if k%64 == 0 {
				eventually(t, "short queues", func() bool { return r.queuedBytes() <= 8<<20 })
			}
			b := make([]byte, 1000)
			binary.LittleEndian.PutUint64(b, k/groups)
			must(t, sender.McastGroups(ctx, evs.Agreed, []evs.Group{numberedGroup(int(k % groups))}, b))
		}
		sender.Close()
		before.checkRestored(t)
	})
}

// TestHoldInACrowd: if the cluster is to wait for programs, they get their events in order, too.
func TestHoldInACrowd(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		const clients, n, size = 4, 5000, 5000
		var wg sync.WaitGroup
		for i := range clients {
			h := r.dial(evs.HandleOptions{WhenFull: evs.OverflowBlock, SocketOnly: i%2 == 0})
			wg.Go(func() {
				k := uint64(0)
				for e, err := range h.Events(testContext(t)) {
					if err != nil {
						t.Errorf("after %d messages: %v", k, err)
						return
					}
					if e.Kind != evs.Deliver {
						continue
					}
					if got := binary.LittleEndian.Uint64(e.Payload); got != k {
						t.Errorf("message %d came as %d", got, k)
						return
					}
					if k++; k == n {
						return
					}
				}
			})
		}
		sender, err := r.p.Handle(evs.HandleOptions{})
		must(t, err)
		for k := range uint64(n) {
			b := make([]byte, size)
			binary.LittleEndian.PutUint64(b, k)
			must(t, sender.McastGroups(testContext(t), evs.Agreed, []evs.Group{group}, b))
		}
		wg.Wait()
	})
}

// TestChangesOfJoinedGroups: a client that receives the messages to all groups gets only the changes of groups that it has
// joined, also when another client gets those of another group.
func TestChangesOfJoinedGroups(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		h, other := r.dial(evs.HandleOptions{AllGroups: true, GroupChanges: true}), r.dial(evs.HandleOptions{GroupChanges: true})
		must(t, other.Join(testContext(t), numberedGroup(0)))
		sender, err := r.p.Handle(evs.HandleOptions{})
		must(t, err)
		mcast := func(b []byte) {
			must(t, sender.McastGroups(testContext(t), evs.Agreed, []evs.Group{group}, b))
		}
		for r.queuedBytes(h) == 0 || r.queuedBytes(other) == 0 {
			mcast(make([]byte, 1000))
		}
		for _, g := range []evs.Group{numberedGroup(0), group} {
			must(t, sender.Join(testContext(t), g))
		}
		mcast([]byte("last"))
		var changed []evs.Group
		for e, err := range h.Events(testContext(t)) {
			must(t, err)
			if e.Kind == evs.GroupChanged {
				changed = append(changed, e.GroupChange.Group)
			}
			if string(e.Payload) == "last" {
				break
			}
		}
		if !slices.Equal(changed, []evs.Group{group, group, group}) { // h, the other client and the sender have joined it
			t.Errorf("changes of %q", changed)
		}
	})
}

// TestMixedDatagrams: of messages that share datagrams, each client gets exactly those to its groups, with their own
// numbers, guarantees and handles.
func TestMixedDatagrams(t *testing.T) {
	withBothTransports(t, func(t *testing.T, r *rig) {
		ctx, random := testContext(t), rand.New(rand.NewPCG(1, 2))
		clients := []*evs.Handle{r.dial(evs.HandleOptions{}), r.dial(evs.HandleOptions{})}
		var senders [2]*evs.Handle
		for i, h := range clients {
			var err error
			if senders[i], err = r.p.Handle(evs.HandleOptions{}); err != nil || h.Join(ctx, numberedGroup(i)) != nil {
				t.Fatal("no sender or no join: ", err)
			}
		}
		describe := func(number uint64, g evs.Guarantee, origin uint16, to []evs.Group, payload []byte) string {
			return fmt.Sprint(number, g, origin, to, len(payload))
		}
		var want [2][]string
		var to []evs.Group
		for k := range 3000 {
			if k%7 == 0 || random.IntN(3) == 0 { // many different sets, so that some are sent inline
				to = []evs.Group{numberedGroup(random.IntN(3)), numberedGroup(2 + random.IntN(2000))}
			}
			h, payload := senders[random.IntN(2)], make([]byte, random.IntN(3)*random.IntN(200))
			g := evs.Agreed + evs.Guarantee(random.IntN(2))
			number, err := h.McastConfirmed(ctx, g, to, payload)
			must(t, err)
			for i := range want {
				if to[0] == numberedGroup(i) {
					want[i] = append(want[i], describe(number, g, h.ID(), to, payload))
				}
			}
		}
		for i, h := range clients {
			for e, err := range h.Events(ctx) {
				must(t, err)
				if e.Kind != evs.Deliver {
					continue
				}
				if got := describe(e.Number, e.Guarantee, e.SenderHandle, e.Groups(), e.Payload); got != want[i][0] {
					t.Fatalf("client %d got %s, want %s", i, got, want[i][0])
				}
				if want[i] = want[i][1:]; len(want[i]) == 0 {
					break
				}
			}
		}
	})
}

func numberedGroup(k int) evs.Group { return evs.GroupNamed(fmt.Sprint("group ", k)) }

// pausingClient is a client of TestFallingBehind. Message n of a group begins with the number n.
type pausingClient struct {
	t       *testing.T
	r       *rig
	h       *evs.Handle
	rand    *rand.Rand
	changes bool                 // it receives GroupChanged events
	all     bool                 // it receives all groups
	next    map[evs.Group]uint64 // the next message of a joined group; 0 = any
	gaps    map[evs.Group]int    // how often messages may be missing, because it has left the group
	lent    []uint64             // messages that are not released
}

// change joins all groups and leaves one, in an order that is random.
func (c *pausingClient) change() {
	leaves := numberedGroup(c.rand.IntN(4))
	if err := c.h.Leave(c.t.Context(), leaves); err != nil {
		c.t.Error(err)
	}
	if !c.changes && !c.all {
		c.gaps[leaves]++
	}
	for _, k := range c.rand.Perm(4) {
		if err := c.h.Join(c.t.Context(), numberedGroup(k)); err != nil {
			c.t.Error(err)
		}
	}
}

func (c *pausingClient) lend() {
	number, err := c.h.McastZeroCopy(c.t.Context(), evs.Agreed, []evs.Group{evs.GroupNamed("nobody")}, [][]byte{{1}})
	if err != nil {
		c.t.Error(err)
	}
	c.lent = append(c.lent, number)
}

// read receives events until over returns true.
func (c *pausingClient) read(over func() bool) {
	for buf := make([]evs.Event, 100); !over(); {
		n, err := c.h.Receive(c.t.Context(), buf)
		if err != nil {
			c.t.Error(err)
			return
		}
		for _, e := range buf[:n] {
			switch e.Kind {
			case evs.Deliver:
				c.deliver(&e)
			case evs.Released:
				i := slices.Index(c.lent, e.Number)
				if i < 0 {
					c.t.Errorf("message %d was not lent", e.Number)
					return
				}
				c.lent = slices.Delete(c.lent, i, i+1)
			case evs.GroupChanged:
				self := func(m evs.GroupMember) bool { return m.Processor == c.h.Self() && m.Handle == c.h.ID() }
				if slices.ContainsFunc(e.GroupChange.Joined, self) || slices.ContainsFunc(e.GroupChange.Left, self) {
					c.next[e.GroupChange.Group] = 0
				}
			}
		}
	}
}

func (c *pausingClient) deliver(e *evs.Event) {
	if len(e.Payload) != 1000 {
		return // lent
	}
	g, k := e.Groups()[0], binary.LittleEndian.Uint64(e.Payload)
	switch want := c.next[g]; {
	case want == 0 || k == want:
	case k > want && c.gaps[g] > 0:
		c.gaps[g]--
	default:
		c.t.Errorf("client %d, changes %v: message %d of %s, want %d", c.h.ID(), c.changes, k, g[:8], want)
	}
	c.next[g] = k + 1
}

// TestPiecesCountAsMemory: if short events for many clients alternate with those for another, the lists of pieces
// take far more memory than the events. The limit covers them too.
func TestPiecesCountAsMemory(t *testing.T) {
	m := clientMemory{limit: 1 << 20}
	var queues []unserved
	for range 101 {
		q := &queue{maxBytes: 1 << 30, onFailure: func(error) {}}
		q.account = m.open(1, func(string) { q.abandon() })
		queues = append(queues, unserved{queue: q})
	}
	event := [][]byte{make([]byte, 64)}
	for range 500 {
		storeOnce(event, queues[1:])
		storeOnce(event, queues[:1])
	}
	pieces := 0
	for _, q := range queues {
		pieces += len(q.pieces)
		q.abandon()
	}
	if pieces == 0 || pieces*pieceBytes > m.limit {
		t.Errorf("%d pieces of %d bytes are left, with a limit of %d bytes", pieces, pieceBytes, m.limit)
	}
	if used, _ := m.status(); used != 0 || m.pieces.Load() != 0 {
		t.Errorf("%d bytes and %d pieces are in use at the end", used, m.pieces.Load())
	}
}
