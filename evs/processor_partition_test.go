package evs_test

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"stampede/batch"
	"stampede/evs"
	"stampede/internal/friend"
	"stampede/internal/hub"
	"stampede/internal/testkit/bubble"
	"stampede/internal/testkit/testenv"
)

// testHub is a network in memory, whose processors can be kept from hearing each other.
type testHub struct {
	hub.Hub
	mu   sync.Mutex
	side map[netip.AddrPort]int // only those on one side hear each other; absent is side 0

	latency time.Duration // of each datagram
	// underway is called for each datagram on its way, with mu held. It returns what arrives
	// instead, nil if the datagram is lost. It must be set before the first processor starts.
	underway func(from, to netip.AddrPort, datagram []byte) []byte
}

// part puts each address on a side; nil: all on one.
func (n *testHub) part(sides ...[]evs.Config) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.side = map[netip.AddrPort]int{}
	for i, cs := range sides {
		for _, c := range cs {
			n.side[c.Network.Info().Local] = i
		}
	}
}

func (n *testHub) carry(from, to netip.AddrPort, datagram []byte) {
	n.mu.Lock()
	if n.side[from] != n.side[to] {
		datagram = nil
	} else if n.underway != nil {
		datagram = n.underway(from, to, datagram)
	}
	n.mu.Unlock()
	if datagram != nil {
		n.forge(from, to, datagram)
	}
}

// forge gives the processor at an address a datagram that seems to come from another one.
func (n *testHub) forge(from, to netip.AddrPort, datagram []byte) {
	n.Deliver(from, to, datagram, n.latency)
}

// hubConfigs are those of n processors on a network in memory. Nobody is named
// in Start.
func hubConfigs(t testing.TB, n int) (*testHub, []evs.Config) {
	h := &testHub{latency: 100 * time.Microsecond}
	h.Carry = h.carry
	cs := configs(t, n, unicast)
	var all []netip.AddrPort
	for _, c := range cs {
		all = append(all, netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 0, 0, byte(c.ID)}), 1))
	}
	for i := range cs {
		cs[i].StartTogether, cs[i].Limits.HistoryBytes = false, 8<<20
		cs[i].Peers, cs[i].Network = all, h.Open(all[i], nil)
	}
	return h, cs
}

// onHub runs a test with hubConfigs in simulated time, beside other tests.
func onHub(t *testing.T, n int, test func(t *testing.T, hub *testHub, cs []evs.Config)) {
	hasOwnNetwork(t)
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		hub, cs := hubConfigs(t, n)
		test(t, hub, cs)
	})
}

// TestPartitionAndMerge: both sides of a parted network go on, and find together
// again when it heals; what is sent all the while arrives once, and at all that
// were there.
func TestPartitionAndMerge(t *testing.T) {
	onHub(t, 4, func(t *testing.T, n *testHub, cs []evs.Config) {
		ds := diaries(t, cs)
		untilMembers(t, ds, 1, 2, 3, 4)
		l := startLoad(t, ds)
		for round := range 3 {
			mark(t, ds, fmt.Sprint("together ", round))
			n.part(cs[:2], cs[2:])
			untilMembers(t, ds[:2], 1, 2)
			untilMembers(t, ds[2:], 3, 4)
			n.part()
			untilMembers(t, ds, 1, 2, 3, 4)
		}
		sent := l.stop()
		mark(t, ds, "end")
		judge(t, ds)
		checkOwn(t, ds, sent)
	})
}

// TestStalledApplication: an application that receives nothing delays no
// configuration of the others, and finds all in order when it does.
func TestStalledApplication(t *testing.T) {
	onHub(t, 4, func(t *testing.T, n *testHub, cs []evs.Config) {
		p, stalled := startWith(t, cs[3], evs.HandleOptions{GroupChanges: true}, testGroup)
		ds := diaries(t, cs[:3])
		untilMembers(t, ds, 1, 2, 3, 4)
		for round := range 3 {
			mark(t, ds, fmt.Sprint("before ", round))
			n.part(cs[:2], cs[2:])
			untilMembers(t, ds[:2], 1, 2)
			untilMembers(t, ds[2:], 3, 4)
			mark(t, ds[:2], fmt.Sprint("apart ", round))
			n.part()
			untilMembers(t, ds, 1, 2, 3, 4)
		}
		mark(t, ds, "end")
		late := &diary{id: 4, p: p, h: stalled, changed: make(chan struct{}), ended: make(chan struct{})}
		go late.write()
		ds = append(ds, late)
		mark(t, ds, "together")
		judge(t, ds)
		if c := ds[3].p.Configuration(); c.ID != ds[0].p.Configuration().ID {
			t.Errorf("the stalled one is in %v", c.ID)
		}
	})
}

// TestLoanOverChanges: memory that was lent comes back, once, though the
// configuration changed with the message on its way. It can come back before the message is
// delivered, if that was copied.
func TestLoanOverChanges(t *testing.T) {
	onHub(t, 3, func(t *testing.T, n *testHub, cs []evs.Config) {
		for i := range cs {
			cs[i].Limits.HistoryBytes = 64 << 20 // room for all loans
		}
		ds := diaries(t, cs[1:])
		_, h := startHandle(t, cs[0], testGroup)
		untilMembers(t, ds, 1, 2, 3)
		const loans = 60
		lent, sent := map[uint64][]byte{}, map[uint64]string{}
		for i := range loans {
			if time.Sleep(100 * time.Microsecond); i == loans/3 {
				n.part(cs[:1], cs[1:])
			}
			b := []byte(strings.Repeat(fmt.Sprintf("%3d", i), batch.DefaultMinLendBytes/3+1))
			number, err := h.McastZeroCopy(testContext(t), evs.Guarantee(1+i%4), []evs.Group{testGroup}, [][]byte{b[:100], b[100:]})
			must(t, err)
			lent[number], sent[number] = b, string(b)
			if i == loans/2 {
				untilMembers(t, ds, 2, 3)
				n.part()
			}
		}
		buf := make([]evs.Event, 16)
		for len(lent)+len(sent) > 0 {
			k, err := h.Receive(testContext(t), buf)
			if err != nil {
				t.Fatalf("%v; of %d loans, %d are out, and %d not delivered", err, loans, len(lent), len(sent))
			}
			for _, e := range buf[:k] {
				switch e.Kind {
				case evs.Deliver:
					if string(e.Payload) != sent[e.Number] {
						t.Errorf("message %d came twice, or with other bytes", e.Number)
					}
					delete(sent, e.Number)
				case evs.Released:
					if lent[e.Number] == nil {
						t.Errorf("message %d was released twice", e.Number)
					}
					clear(lent[e.Number]) // the processor must not need it any more
					delete(lent, e.Number)
				}
			}
		}
		judge(t, ds)
	})
}

// TestLateHandle: a handle that is opened later begins with the present
// configuration and sees the next ones.
func TestLateHandle(t *testing.T) {
	withBothHandlesInBubble(t, func(t *testing.T) {
		hasOwnNetwork(t)
		n, cs := hubConfigs(t, 2)
		ds := diaries(t, cs)
		untilMembers(t, ds, 1, 2)
		n.part(cs[:1], cs[1:])
		untilMembers(t, ds[:1], 1)
		h := newHandle(t, ds[0].p, testGroup)
		n.part()
		untilMembers(t, ds, 1, 2)
		var seen []string
		for e, err := range h.Events(testContext(t)) {
			must(t, err)
			seen = append(seen, fmt.Sprint(e.Kind, " of ", len(e.Config.Members)))
			if len(e.Config.Members) == 2 {
				break
			}
		}
		want := []string{"regular of 1", "transitional of 1", "regular of 2"}
		if !slices.Equal(seen, want) {
			t.Errorf("events %q, want %q", seen, want)
		}
	})
}

// TestGroupChangesTogether: programs join, leave and end at all processors, under load, while the
// network breaks and heals and one processor fails. All that go together from one configuration to
// the next receive the same changes at the same places, and in the end all know the same members.
func TestGroupChangesTogether(t *testing.T) {
	testenv.NotShort(t)
	onHub(t, 4, func(t *testing.T, n *testHub, cs []evs.Config) {
		ds := diaries(t, cs)
		untilMembers(t, ds, 1, 2, 3, 4)
		l := startLoad(t, ds)
		stop := make(chan struct{})
		var wg sync.WaitGroup
		for i, d := range ds {
			wg.Go(func() { visit(t, d.p, i, stop) })
		}
		for range fewer(3, 1) {
			n.part(cs[:2], cs[2:])
			untilMembers(t, ds[:2], 1, 2)
			untilMembers(t, ds[2:], 3, 4)
			n.part()
			untilMembers(t, ds, 1, 2, 3, 4)
		}
		friend.Of(ds[3].p).Abort()
		untilMembers(t, ds[:3], 1, 2, 3)
		close(stop)
		wg.Wait()
		l.stop()
		mark(t, ds[:3], "end")
		judge(t, ds)
		for _, d := range ds[:3] {
			want := ds[0].p.GroupMembers(testGroup)
			d.until(t, fmt.Sprint("last change to ", want), func(es []entry) bool {
				for _, e := range slices.Backward(es) {
					if e.group != nil {
						return slices.Equal(e.group.Members, want)
					}
				}
				return false
			})
			if len(want) != 3 {
				t.Errorf("%d members are left: %v", len(want), want)
			}
		}
	})
}

// visit opens handles, joins and leaves with them, and closes them, until it is stopped.
func visit(t *testing.T, p *evs.Processor, i int, stop chan struct{}) {
	for k := 0; ; k++ {
		select {
		case <-stop:
			return
		case <-time.After(time.Duration(1+i) * time.Millisecond):
		}
		h, err := p.Handle(evs.HandleOptions{Name: fmt.Sprint("visitor ", k)})
		if err == nil {
			err = h.Join(testContext(t), testGroup)
		}
		if err == nil && k%3 == 0 {
			err = h.Leave(testContext(t), testGroup)
		}
		if err != nil && !errors.Is(err, evs.ErrClosed) {
			t.Error(err)
		}
		if err != nil {
			return
		}
		h.Close()
	}
}
