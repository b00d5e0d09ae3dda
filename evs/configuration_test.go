package evs_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"stampede/evs"
	"stampede/internal/friend"
)

// diary is all that one handle has received, in order, written by one goroutine.
type diary struct {
	id evs.ProcessorID
	p  *evs.Processor
	h  *evs.Handle

	mu      sync.Mutex
	entries []entry
	changed chan struct{} // closed and replaced with each entry
	ended   chan struct{}
}

// entry is a message, a change of the test group, or a configuration event.
type entry struct {
	received // of a change: the message by which a processor has told of it, if one has
	config   *evs.ConfigChange
	group    *evs.GroupChange
}

func (e entry) String() string {
	if c := e.config; c != nil {
		return fmt.Sprintf("%v %v from %v %v left %v joined %v", c.Kind, c.ID, c.From, c.Members, c.Left, c.Joined)
	}
	if g := e.group; g != nil {
		return fmt.Sprintf("%d.%d %v joined %v left %v members %v", e.sender, e.number, g.Reason, g.Joined, g.Left, g.Members)
	}
	return fmt.Sprintf("%d.%d %v %.40q of %d bytes, CRC %x", e.sender, e.number, e.guarantee, e.payload, len(e.payload), crc32.ChecksumIEEE([]byte(e.payload)))
}

// keepDiary opens a processor with a handle and writes down what that receives.
func keepDiary(t *testing.T, c evs.Config) *diary {
	t.Helper()
	p, h := startWith(t, c, evs.HandleOptions{GroupChanges: true}, testGroup)
	d := &diary{id: c.ID, p: p, h: h, changed: make(chan struct{}), ended: make(chan struct{})}
	go d.write()
	return d
}

// diaries opens all at once.
func diaries(t *testing.T, cs []evs.Config) []*diary {
	t.Helper()
	ds := make([]*diary, len(cs))
	var wg sync.WaitGroup
	for i, c := range cs {
		wg.Go(func() { ds[i] = keepDiary(t, c) })
	}
	wg.Wait()
	if slices.Contains(ds, nil) {
		t.FailNow()
	}
	return ds
}

func (d *diary) write() {
	defer close(d.ended)
	buf := make([]evs.Event, 64)
	for {
		n, err := d.h.Receive(context.Background(), buf)
		if err != nil {
			return
		}
		d.mu.Lock()
		for _, e := range buf[:n] {
			d.entries = append(d.entries, entry{received{e.Sender, e.Number, e.Guarantee, string(e.Payload)}, e.Config, e.GroupChange})
		}
		close(d.changed)
		d.changed = make(chan struct{})
		d.mu.Unlock()
	}
}

// all is what is in the diary so far. The caller must not change it.
func (d *diary) all() []entry {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Clip(d.entries)
}

// until waits until the diary fulfils a condition.
func (d *diary) until(t *testing.T, what string, f func([]entry) bool) {
	t.Helper()
	ctx := testContext(t)
	for {
		d.mu.Lock()
		ok, changed := f(d.entries), d.changed
		d.mu.Unlock()
		if ok {
			return
		}
		select {
		case <-changed:
		case <-ctx.Done():
			t.Fatalf("processor %d: no %s\n%s\n%v", d.id, what, d.outline(), d.p.Stats())
		}
	}
}

// untilMembers waits for a last configuration of these.
func untilMembers(t *testing.T, ds []*diary, ids ...evs.ProcessorID) {
	t.Helper()
	for _, d := range ds {
		d.until(t, fmt.Sprint("configuration of ", ids), func(es []entry) bool {
			for _, e := range slices.Backward(es) {
				if e.config != nil && e.config.Kind == evs.Regular {
					return slices.Equal(memberIDs(e.config.Members), ids)
				}
			}
			return false
		})
	}
}

// untilReceived waits for a message of each of these senders with a payload.
func untilReceived(t *testing.T, ds []*diary, payload string, senders ...evs.ProcessorID) {
	t.Helper()
	for _, d := range ds {
		for _, id := range senders {
			d.until(t, fmt.Sprintf("message %q of %d", payload, id), func(es []entry) bool {
				return slices.ContainsFunc(es, func(e entry) bool { return e.config == nil && e.sender == id && e.payload == payload })
			})
		}
	}
}

// outline is the configuration events with the number of messages between.
func (d *diary) outline() string {
	var b strings.Builder
	n := 0
	for _, e := range d.all() {
		if n++; e.config != nil {
			fmt.Fprintf(&b, "  … %d messages\n  %v\n", n-1, e)
			n = 0
		}
	}
	fmt.Fprintf(&b, "  … %d messages", n)
	return b.String()
}

// load sends from each until stopped: of all guarantees, of one datagram and of
// several. stop returns how many messages each has sent.
type load struct {
	stopping atomic.Bool
	wg       sync.WaitGroup
	sent     []uint64
}

func startLoad(t *testing.T, ds []*diary) *load { return startSlowLoad(t, ds, time.Millisecond) }

// startSlowLoad is startLoad with a pause after every eight messages.
func startSlowLoad(t *testing.T, ds []*diary, pause time.Duration) *load {
	l := &load{sent: make([]uint64, len(ds))}
	for i, d := range ds {
		l.wg.Go(func() {
			for k := 0; !l.stopping.Load(); k++ {
				b := fmt.Appendf(nil, "%d", k)
				if k%16 == 0 {
					b = append(b, make([]byte, 10_000)...)
				}
				n, err := d.h.McastConfirmed(context.Background(), evs.Guarantee(1+k%4), []evs.Group{testGroup}, b)
				if errors.Is(err, evs.ErrClosed) {
					return
				}
				if err != nil && !errors.Is(err, evs.ErrWouldBlock) {
					t.Errorf("processor %d: %v", d.id, err)
					return
				}
				l.sent[i] = max(l.sent[i], n)
				if k%8 == 0 {
					time.Sleep(pause) // a load, not a flood
				}
			}
		})
	}
	return l
}

func (l *load) stop() []uint64 {
	l.stopping.Store(true)
	l.wg.Wait()
	return l.sent
}

// mark sends a message from each, and waits until all have received all of them.
func mark(t *testing.T, ds []*diary, payload string) {
	t.Helper()
	var ids []evs.ProcessorID
	for _, d := range ds {
		must(t, untilAccepted(func() error { return d.h.McastJoined(testContext(t), evs.Safe, []byte(payload)) }))
		ids = append(ids, d.id)
	}
	untilReceived(t, ds, payload, ids...)
}

// haveAll reports whether all receive a message of all within a time.
func haveAll(ds []*diary, payload string, limit time.Duration) bool {
	late := time.After(limit)
	for _, d := range ds {
		for {
			d.mu.Lock()
			n, changed := 0, d.changed
			for _, e := range slices.Backward(d.entries) {
				if e.config == nil && e.payload == payload {
					n++
				}
			}
			d.mu.Unlock()
			if n >= len(ds) {
				break
			}
			select {
			case <-changed:
			case <-late:
				return false
			}
		}
	}
	return true
}

// passage is what was received in one regular configuration, up to the next.
type passage struct {
	owner   evs.ProcessorID
	ordered []content // with the transitional event in its place
	all     []content // whatever the guarantee, sorted
}

// content is an entry in a form that can be compared.
type content struct {
	received
	change string // description of a configuration event or a change of the group; empty for a message
}

func (a content) compare(b content) int {
	if c := cmp.Or(cmp.Compare(a.sender, b.sender), cmp.Compare(a.number, b.number)); c != 0 {
		return c
	}
	return cmp.Or(strings.Compare(a.change, b.change), cmp.Compare(a.guarantee, b.guarantee), strings.Compare(a.payload, b.payload))
}

// judge checks each diary by itself, and what all promise together.
func judge(t *testing.T, ds []*diary) {
	t.Helper()
	for _, d := range ds {
		checkDiary(t, d.id, d.all())
	}
	for _, what := range differences(ds) {
		t.Error(what)
	}
}

// differences returns how the diaries contradict each other. Processors that went from one
// configuration to another together have received the same between, and what is ordered in
// the same order. In the last configuration one may be ahead of the other.
func differences(ds []*diary) (found []string) {
	type way struct{ from, to evs.ConfigID }
	first := map[way]*passage{}
	for _, d := range ds {
		entries := d.all()
		var from evs.ConfigID
		p := &passage{owner: d.id}
		for _, e := range entries {
			got := content{received: e.received}
			if e.config != nil || e.group != nil {
				got.change = e.String()
			}
			if e.guarantee >= evs.Agreed || e.group != nil || e.config != nil && e.config.Kind == evs.Transitional {
				p.ordered = append(p.ordered, got)
			}
			p.all = append(p.all, got)
			if c := e.config; c != nil && c.Kind == evs.Regular {
				slices.SortFunc(p.all, content.compare)
				q := first[way{from, c.ID}]
				if q != nil && from != (evs.ConfigID{}) && (!slices.Equal(p.ordered, q.ordered) || !slices.Equal(p.all, q.all)) {
					found = append(found, fmt.Sprintf("processors %d and %d differ between %v and %v", q.owner, d.id, from, c.ID))
				}
				first[way{from, c.ID}] = p
				from, p = c.ID, &passage{owner: d.id}
			}
		}
		if q := first[way{from, evs.ConfigID{}}]; q != nil {
			n := min(len(p.ordered), len(q.ordered))
			if !slices.Equal(p.ordered[:n], q.ordered[:n]) {
				found = append(found, fmt.Sprintf("processors %d and %d differ in %v", q.owner, d.id, from))
			}
		}
		first[way{from, evs.ConfigID{}}] = p
	}
	return found
}

// checkDiary checks what one diary promises by itself.
func checkDiary(t *testing.T, id evs.ProcessorID, entries []entry) {
	t.Helper()
	var ms []received
	var now *evs.ConfigChange // the last regular one
	var before *evs.ConfigChange
	for _, e := range entries {
		c := e.config
		switch {
		case e.group != nil:
			checkGroupChange(t, id, e.group)
		case now == nil && (c == nil || c.Kind != evs.Regular || c.From != evs.ConfigID{}):
			t.Errorf("processor %d begins with %v", id, e)
		case c == nil:
			ms = append(ms, e.received)
		case c.Kind == evs.Transitional:
			if before != nil || c.From != now.ID || len(c.Joined) > 0 || len(c.Members)+len(c.Left) != len(now.Members) {
				t.Errorf("processor %d: %v after %v", id, e, now)
			}
			before = c
		default:
			if now != nil && (before == nil || before.ID != c.ID || c.From != now.ID ||
				len(c.Members) != len(before.Members)+len(c.Joined)) {
				t.Errorf("processor %d: %v after %v", id, e, now)
			}
			now, before = c, nil
		}
	}
	checkFIFO(t, ms)
}

// checkOwn: whatever happens, what a processor that lives has sent comes to
// itself, in one configuration or the next.
func checkOwn(t *testing.T, ds []*diary, sent []uint64) {
	t.Helper()
	for _, d := range ds {
		got := map[uint64]bool{}
		for _, e := range d.all() {
			if e.config == nil && e.sender == d.id {
				got[e.number] = true
			}
		}
		for n := uint64(1); n <= sent[d.id-1]; n++ {
			if !got[n] {
				t.Errorf("processor %d lacks its message %d, of %d", d.id, n, sent[d.id-1])
				break
			}
		}
	}
}

// TestHandleBeforeStart: whoever opens with a handle misses nothing, from the first
// configuration on.
func TestHandleBeforeStart(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		cs := configs(t, 3, multicast)
		ds := make([]*diary, len(cs))
		var wg sync.WaitGroup
		for i, c := range cs {
			c.FailureTimeout = failureTimeout(t, 10*time.Second)
			wg.Go(func() {
				if ds[i] = keepDiary(t, c); ds[i] == nil {
					return
				}
				for k := range 100 {
					if err := ds[i].h.McastJoined(testContext(t), evs.Agreed, fmt.Append(nil, k)); err != nil {
						t.Error(err)
					}
				}
			})
		}
		wg.Wait()
		mark(t, ds, "end")
		judge(t, ds)
		checkOwn(t, ds, []uint64{101, 101, 101})
		for _, d := range ds {
			if n := len(d.all()); len(d.p.Configuration().Members) == 3 && n < 304 {
				t.Errorf("processor %d received %d events", d.id, n)
			}
		}
		if _, err := ds[0].p.Handle(evs.HandleOptions{QueueBytes: -1}); err == nil {
			t.Error("a negative QueueBytes was accepted")
		}
		if err := ds[0].h.Join(testContext(t), make([]evs.Group, 2*evs.MaxGroups)...); err != nil {
			t.Errorf("one group many times: %v", err)
		}
	})
}

// TestCrash: when a member is gone, the others go on in a configuration without
// it, having received the same, and nothing of theirs is lost or doubled.
func TestCrash(t *testing.T) {
	for _, tr := range []transport{multicast, unicast} {
		for _, victim := range []int{0, 2} { // the sequencer, and another
			t.Run(fmt.Sprintf("%s/%d", tr, victim+1), func(t *testing.T) {
				t.Parallel() // only with each other: on real sockets, the load of other tests would look like a crash
				inBubble(t, func(t *testing.T) {
					cs := configs(t, 3, tr)
					for i := range cs {
						cs[i].FailureTimeout = failureTimeout(t, time.Minute)
					}
					ds := diaries(t, cs)
					l := startLoad(t, ds)
					untilReceived(t, ds, "20", 1, 2, 3)
					for _, d := range ds {
						must(t, d.p.SetFailureTimeout(failureTimeout(t, 3*time.Second)))
					}
					friend.Of(ds[victim].p).Abort()
					rest := slices.Delete(slices.Clone(ds), victim, victim+1)
					untilMembers(t, rest, rest[0].id, rest[1].id)
					err := untilAccepted(func() error { return rest[0].h.Flush(testContext(t)) })
					if err != nil {
						t.Errorf("Flush after the change: %v", err)
					}
					sent := l.stop()
					mark(t, rest, "end")
					judge(t, ds)
					checkOwn(t, rest, sent)
					for _, d := range rest {
						if !slices.ContainsFunc(d.all(), func(e entry) bool {
							return e.config != nil && e.config.Kind == evs.Regular && slices.Contains(e.config.Left, ds[victim].p.Self())
						}) {
							t.Errorf("processor %d was not told who left\n%s", d.id, d.outline())
						}
					}
				})
			})
		}
	}
}

// TestJoinUnderLoad: a processor that comes later is taken in while the others
// send; it knows one of them only.
func TestJoinUnderLoad(t *testing.T) {
	for _, tr := range []transport{multicast, unicast} {
		t.Run(string(tr), func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				cs := configs(t, 3, tr)
				for i := range cs {
					cs[i].Expect.IDs = cs[i].Expect.IDs[:2]
					cs[i].FailureTimeout = failureTimeout(t, 10*time.Second)
				}
				cs[2].Expect, cs[2].StartTogether = evs.Expected{}, false
				if tr == unicast {
					cs[0].Peers, cs[1].Peers, cs[2].Peers = cs[0].Peers[:2], cs[1].Peers[:2], cs[2].Peers[:1]
				}
				ds := diaries(t, cs[:2])
				l := startLoad(t, ds)
				untilReceived(t, ds, "20", 1, 2)
				ds = append(ds, keepDiary(t, cs[2]))
				untilMembers(t, ds, 1, 2, 3)
				sent := l.stop()
				mark(t, ds, "end")
				judge(t, ds)
				checkOwn(t, ds[:2], sent)
			})
		})
	}
}

// TestLeaveNeedsNoTimeOut: who leaves is missed at once, though silence would be
// noticed only after minutes, and what it sent has arrived.
func TestLeaveNeedsNoTimeOut(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		for _, leaver := range []int{0, 2} { // the sequencer, and another
			cs := configs(t, 3, multicast)
			for i := range cs {
				cs[i].FailureTimeout, cs[i].Protocol.HeartbeatInterval = 5*time.Minute, 20*time.Millisecond
			}
			ds := diaries(t, cs)
			l := startLoad(t, ds)
			untilReceived(t, ds, "20", 1, 2, 3)
			if err := ds[leaver].p.Leave(testContext(t)); err != nil {
				t.Errorf("Leave: %v", err)
			}
			<-ds[leaver].ended // its diary is complete
			rest := slices.Delete(slices.Clone(ds), leaver, leaver+1)
			untilMembers(t, rest, rest[0].id, rest[1].id)
			sent := l.stop()
			mark(t, rest, "end")
			judge(t, ds)
			checkOwn(t, ds, sent)
		}
	})
}
