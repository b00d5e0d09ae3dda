package daemon

import (
	"errors"
	"fmt"
	"runtime"
	"strings"
	"testing"

	"stampede/evs"
	"stampede/internal/testkit/bubble"
	"stampede/internal/testkit/testenv"
	"stampede/wire"
)

// TestCrowd: many programs join a busy group and never read. Another one misses no message,
// what waits for all of them has its limit, and nothing is left of it when they have gone.
func TestCrowd(t *testing.T) {
	testenv.NotShort(t)
	bubble.Run(t, func(t *testing.T) {
		const size = 10_000
		clients, limit := 100, 16<<20
		if isLong() {
			clients, limit = 1000, 128<<20
		}
		r := newRig(t, ServerOptions{Policy: Policy{MaxUserClients: clients + 2, MemoryBytes: limit}})
		var before, now runtime.MemStats
		runtime.ReadMemStats(&before)
		var handles []*evs.Handle
		for range clients {
			handles = append(handles, r.dial(evs.HandleOptions{}))
		}
		reader, sender := r.dial(evs.HandleOptions{}), r.dial(evs.HandleOptions{})
		must(t, sender.Leave(testContext(t), group))
		handles = append(handles, reader, sender)
		// Before the crowd gets anything, the daemon learns that the reader reads.
		private := evs.Group{'p'}
		if _, err := reader.Receive(testContext(t), make([]evs.Event, 1)); err != nil {
			t.Fatal(err)
		}
		must(t, errors.Join(reader.Join(testContext(t), private), sender.McastGroups(testContext(t), evs.Agreed, []evs.Group{private}, nil)))
		receive(t, reader, 1)
		received := make(chan int, 1)
		// The sender is at most five messages ahead. Otherwise a busy machine can make the reader the slowest.
		ahead := make(chan struct{}, 5)
		go func() { // until the empty message
			n := 0
			for e, err := range reader.Events(testContext(t)) {
				if err != nil {
					t.Error(err)
				}
				if err != nil || e.Kind == evs.Deliver && len(e.Payload) == 0 {
					break
				}
				if e.Kind == evs.Deliver {
					n++
					<-ahead
				}
			}
			received <- n
		}()
		send := func(b []byte) {
			must(t, sender.McastGroups(testContext(t), evs.Agreed, []evs.Group{group}, b))
		}
		sent := 0
		for ; r.s.counters.Slow.Load() < uint64(clients/2); sent++ {
			select {
			case ahead <- struct{}{}:
			case n := <-received:
				t.Fatalf("the reader has ended after %d of %d messages", n, sent)
			}
			send(make([]byte, size))
			if used, limit := r.s.memory.status(); used > limit {
				t.Fatalf("%d bytes are in use, the limit is %d", used, limit)
			}
		}
		send(nil)
		if got := <-received; got != sent {
			t.Errorf("%d of %d messages", got, sent)
		}
		for _, h := range handles {
			h.Close()
		}
		eventually(t, "the end of all clients", func() bool { return r.s.Clients() == 0 })
		eventually(t, "the collection of their memory", func() bool {
			runtime.ReadMemStats(&now)
			return now.NumForcedGC >= before.NumForcedGC+2
		})
		if used, _ := r.s.memory.status(); used != 0 || len(r.s.memory.blocks.slabs) > 0 {
			t.Errorf("%d bytes and %d slabs are in use", used, len(r.s.memory.blocks.slabs))
		}
	})
}

// TestWhoMustGo: when the memory for all clients is used up, the user who takes most loses the
// program that has not read for the longest time.
func TestWhoMustGo(t *testing.T) {
	m := newStoredEvents(t)
	take := func(a *account, blocks int) {
		for range blocks {
			m.add(blockBytes, a)
		}
	}
	reads, stuck, other, idle := m.open(1, "reads"), m.open(1, "stuck"), m.open(2, "other"), m.open(1, "idle")
	if !other.addBuffer(blockBytes) || idle.addBuffer(5*blockBytes) {
		t.Error("buffers take no memory, or more than half of it")
	}
	take(reads, 4)
	take(stuck, 2)
	take(other, 3)
	m.read(reads, 1)
	take(reads, 1) // now all is in use: 4 and 2 blocks of user 1, 3 of user 2, and the buffer
	if m.gone != "" {
		t.Error("gone too early: ", m.gone)
	}
	take(idle, 1)
	if m.gone != "stuck" {
		t.Errorf("%q must go, want stuck", m.gone)
	}
	if _, ok := m.store(1, stuck, [][]byte{{0}}, 1); ok {
		t.Error("a client that had to go gets memory")
	}
	take(other, 1) // all is in use again: 4 and 1 blocks of user 1, 4 of user 2
	take(idle, 1)
	if m.gone != "stuckreads" {
		t.Errorf("%q had to go, want reads after stuck", m.gone)
	}
	m.end()
}

// TestReaderInACrowd: programs that have never read must go before one that reads, but did not get to run since they came.
func TestReaderInACrowd(t *testing.T) {
	m := newStoredEvents(t)
	reader := m.open(1, "reader")
	reader.addBuffer(blockBytes)
	reader.hasRead.Store(true)
	m.add(blockBytes, reader)
	for range 4 {
		m.add(2*blockBytes, m.open(1, "crowd"))
	}
	m.add(blockBytes, reader)
	if m.gone != "crowd" {
		t.Errorf("%q had to go, want one of the crowd", m.gone)
	}
	m.end()
}

// TestSmallEventsTakeLittle: if a program does not read a small event now and then, it keeps no memory with events for the
// programs of other users.
func TestSmallEventsTakeLittle(t *testing.T) {
	m := newStoredEvents(t)
	quiet, busy, other := m.open(1, "quiet"), m.open(2, "busy"), m.open(3, "other")
	m.add(2*blockBytes, other)
	for range 20 {
		m.add(100, quiet)
		m.add(blockBytes, busy)
		m.read(busy, len(m.pieces[busy]))
	}
	if m.gone != "" {
		t.Errorf("%q had to go", m.gone)
	}
	m.end()
}

// TestSharedEventsCountOnce: events that wait for many programs of a user take little memory. So another user who takes
// more loses a program first.
func TestSharedEventsCountOnce(t *testing.T) {
	m := newStoredEvents(t)
	var crowd []*account
	for range 5 {
		crowd = append(crowd, m.open(1, "crowd"))
	}
	other := m.open(2, "other")
	m.add(4*blockBytes, crowd...)
	m.add(6*blockBytes, other)
	m.add(1, crowd...)
	if m.gone != "other" {
		t.Errorf("%q had to go, want other", m.gone)
	}
	m.end()
}

// storedEvents is a clientMemory of ten blocks, with clients that only keep and free events.
type storedEvents struct {
	t *testing.T
	clientMemory
	pieces map[*account][]piece
	gone   string // the names of clients that had to go
}

func newStoredEvents(t *testing.T) *storedEvents {
	return &storedEvents{t: t, limit: 10 * blockBytes, pieces: map[*account][]piece{}}
}

func (m *storedEvents) open(uid uint32, name string) (a *account) {
	a = m.clientMemory.open(uid, func(string) {
		m.gone += name
		m.read(a, len(m.pieces[a]))
	})
	m.pieces[a] = nil
	return a
}

// add stores n bytes of events for clients of one user.
func (m *storedEvents) add(n int, clients ...*account) {
	m.t.Helper()
	var only *account
	if len(clients) == 1 {
		only = clients[0]
	}
	pieces, ok := m.store(clients[0].uid, only, [][]byte{make([]byte, n)}, len(clients))
	if !ok {
		m.t.Fatal("no memory")
	}
	for _, a := range clients {
		m.pieces[a] = append(m.pieces[a], pieces...)
		m.setWaiting(a, false)
	}
}

// read frees the first n pieces of a client.
func (m *storedEvents) read(a *account, n int) {
	m.free(m.pieces[a][:n], 1)
	m.pieces[a] = m.pieces[a][n:]
	m.setWaiting(a, true)
}

func (m *storedEvents) setWaiting(a *account, read bool) {
	bytes := 0
	for _, p := range m.pieces[a] {
		bytes += len(p.bytes)
	}
	a.setWaiting(bytes, read)
}

// end closes all clients, and checks that they leave nothing.
func (m *storedEvents) end() {
	m.t.Helper()
	for a := range m.pieces {
		m.read(a, len(m.pieces[a]))
		a.close()
	}
	if used, _ := m.status(); used != 0 || m.buffers != 0 || len(m.newest) != 0 || len(m.held) != 0 {
		m.t.Errorf("%d bytes are in use, %d of them in buffers; %d users have blocks", used, m.buffers, len(m.held))
	}
}

// TestNoSystemMemory: if the system has no memory for events that wait, the program is disconnected. Otherwise it would miss them and
// not know it.
func TestNoSystemMemory(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		r.s.memory.blocks.obtain = func(int) ([]byte, error) { return nil, errors.New("no memory") }
		h := r.dial(evs.HandleOptions{})
		for range 100 {
			if h.McastJoined(testContext(t), evs.Agreed, make([]byte, 100_000)) != nil {
				break // it is disconnected
			}
		}
		eventually(t, "its end", func() bool { return r.s.counters.Slow.Load() > 0 }) // if it read now, no event might have to wait
		if _, err := drain(t, h); !errors.Is(err, evs.ErrSlow) || !strings.Contains(err.Error(), "no memory") {
			t.Error(err)
		}
	})
}

// TestRoomForGroups: the programs of one user leave room for the groups of others, unless the settings
// give one user all clients. The room is free again when the programs have ended.
func TestRoomForGroups(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		const each, room = 1000, wire.MaxProfileBytes / wire.GroupBytes
		for _, c := range []struct{ userClients, least, most int }{{0, room/2 - 2*each, room / 2}, {DefaultMaxClients, room - 2*each, room}} {
			r := newRig(t, ServerOptions{Policy: Policy{MaxUserClients: c.userClients}})
			var handles []*evs.Handle
			joined := 0
			for k := 0; ; k++ {
				h, err := evs.Dial(testContext(t), r.socket, evs.HandleOptions{})
				must(t, err)
				handles = append(handles, h)
				list := make([]evs.Group, each)
				for i := range list {
					list[i] = evs.GroupNamed(fmt.Sprint(k, " ", i))
				}
				if err = h.Join(testContext(t), list...); err == nil {
					joined += each
					continue
				}
				if !errors.Is(err, evs.ErrTooManyGroups) || strings.Count(err.Error(), "too many") != 1 || !strings.Contains(err.Error(), " KiB") {
					t.Errorf("%v", err)
				}
				break
			}
			if joined < c.least || joined > c.most {
				t.Errorf("max-user-clients %d: one user has joined %d groups, want %d to %d", c.userClients, joined, c.least, c.most)
			}
			for _, h := range handles {
				h.Close()
			}
			eventually(t, "no user has anything", func() bool {
				r.s.mu.Lock()
				defer r.s.mu.Unlock()
				return len(r.s.users) == 0
			})
		}
	})
}
