package daemon

import (
	"context"
	"slices"
	"sync"
	"time"

	"stampede/evs"
	"stampede/internal/backoff"
	"stampede/internal/daemon/ipc"
	"stampede/internal/daemon/redirect"
	"stampede/wire"
)

// relay sends events to the clients of one user that are behind, or to which the daemon could not write for
// turnTimeout. It has one handle for all of them, and keeps one copy of each event:
//
//	processor ──> handle 7 ──> client 7, which reads
//	        └───> relay ──┬──> client 8, which does not read
//	                      └──> client 9, which does not read
//
// 1,000 programs that do not read then cost the others about as much as one. When no more events wait for a
// client, it returns to its own handle. All its events stay in order, because its eventWriter and the relay
// wait for each other:
//
//	eventWriter                             relay
//	redirects the handle                    keeps the following events
//	writes the events before that, and ───> writes them
//	waits                                   until the redirection ends
//	goes on with its own handle <────────── ended
type relay struct {
	s        *Server
	uid      uint32 // user whose clients the relay serves
	handle   *evs.Handle
	clients  map[uint16]*relayedClient // redirected clients, by the ID of their handle; guarded by Server.relaying
	caughtUp chan struct{}             // signaled when a client has read all events that waited for it

	// The rest belongs to the relay's goroutine.
	active    []*relayedClient
	byGroup   map[evs.Group][]*relayedClient
	allGroups []*relayedClient
	searches  int // number of calls of find

	receivers []*relayedClient // clients that get the records in buf
	buf       []byte
	events    int              // number of events in buf
	added     int              // total bytes of records that were flushed
	groups    []evs.Group      // groups of the previous event; empty unless that was a message
	encoded   []wire.Group     // groups of the latest message, converted to wire.Group
	parts     [][]byte         // scratch list of a message's parts
	found     []*relayedClient // result of the last call of find, kept for its memory
}

// relayedClient is a client of a relay.
type relayedClient struct {
	c     *client
	ended chan struct{} // closed when the relay has written its last event to the client

	mu    sync.Mutex
	ready bool    // all events from the client's own handle were written, so the relay's may follow
	early []piece // events from the relay that wait until ready is set

	// Only the relay's goroutine uses these fields.
	groups  []evs.Group // groups whose messages the client gets
	search  int         // value of relay.searches when find last listed the client, to avoid duplicates
	returns bool        // redirect.End was called, so the client is returning to its own handle
}

// relayClient redirects the events of a client to the relay of its user. It returns nil if that is not possible. It never
// redirects a client with hold.
func (s *Server) relayClient(c *client) *relayedClient {
	if c.hold {
		return nil
	}
	x := &relayedClient{c: c, ended: make(chan struct{})}
	s.relaying.Lock()
	uid := c.events.account.uid
	r := s.relays[uid]
	if r == nil {
		h, err := s.p.Handle(evs.HandleOptions{WhenFull: evs.OverflowBlock, InParts: true})
		if err != nil {
			s.relaying.Unlock()
			return nil
		}
		r = &relay{s: s, uid: uid, handle: h, clients: map[uint16]*relayedClient{}, caughtUp: make(chan struct{}, 1), byGroup: map[evs.Group][]*relayedClient{}}
		s.relays[uid] = r
		s.running.Go(r.run)
	}
	r.clients[c.handle.ID()] = x
	s.relaying.Unlock()
	c.events.mu.Lock()
	c.events.relayCaughtUp = r.caughtUp
	c.events.mu.Unlock()
	if !redirect.Begin(c.handle, r.handle) {
		s.relaying.Lock()
		r.remove(c.handle.ID())
		s.relaying.Unlock()
		return nil
	}
	return x
}

// remove removes a client, and ends the relay if that was the last. Server.relaying is held.
func (r *relay) remove(handle uint16) {
	delete(r.clients, handle)
	if len(r.clients) == 0 && r.s.relays[r.uid] == r {
		delete(r.s.relays, r.uid)
		r.handle.Close()
	}
}

// run is the relay's goroutine.
func (r *relay) run() {
	events := make([]evs.Event, receiveBatch)
	pause := time.Duration(0)
	for {
		n, err := r.handle.Receive(context.Background(), events)
		if err != nil {
			break
		}
		returned := r.returnClients() // before they get more
		before := r.added
		for i := range events[:n] {
			r.add(&events[i])
		}
		r.flush()
		if returned || n == len(events) {
			continue // clients wait for the end of their redirection, or there are more events
		}
		// Let events gather, but not so many that they fill the history of the processor.
		if pause = backoff.Grow(pause, 2, minRelayPause, maxRelayPause); r.added-before >= flushBytes {
			pause = 0
		}
		select {
		case <-r.caughtUp:
		case <-time.After(pause):
		}
	}
	r.s.relaying.Lock()
	defer r.s.relaying.Unlock()
	if r.s.relays[r.uid] == r { // the processor has ended
		delete(r.s.relays, r.uid)
	}
	for _, x := range r.clients {
		close(x.ended)
	}
}

// write writes events of the relay to the client. While the client still gets those of its own handle, they wait.
func (x *relayedClient) write(pieces []piece) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.ready {
		x.push(pieces)
	} else {
		x.early = append(x.early, pieces...)
	}
}

// start lets the relay write to the client, which has the events of its own handle now.
func (x *relayedClient) start() {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.ready = true
	if len(x.early) > 0 {
		x.push(x.early)
		x.early = nil
	}
}

func (x *relayedClient) push(pieces []piece) {
	if x.c.events.push(pieces) == writeTooFar {
		x.c.endTooFar()
	}
}

// hasReadAll reports whether the client has read all that there was.
func (x *relayedClient) hasReadAll() bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.ready && !x.c.events.isBehind()
}

// returnClients ends the redirection of clients for which nothing waits, and reports whether there are any.
func (r *relay) returnClients() (any bool) {
	for _, x := range r.active {
		if !x.returns && x.hasReadAll() {
			x.returns, any = true, true
			redirect.End(x.c.handle)
		}
	}
	return any
}

// add adds an event to the buffer.
func (r *relay) add(e *evs.Event) {
	switch e.Kind {
	case evs.Deliver:
		r.addMessage(e)
		return
	case evs.Released:
		r.addReleased(e)
	case evs.GroupChanged:
		members := slices.Clone(r.byGroup[e.GroupChange.Group]) // not allGroups: they get only messages to other groups
		r.address(slices.DeleteFunc(members, func(x *relayedClient) bool { return !x.c.groupChanges }))
		r.addRecord(groupRecord(e).AppendTo(nil))
	default:
		r.address(r.active)
		r.addRecord(changeRecord(e.Config).AppendTo(nil))
	}
	r.groups = r.groups[:0]
}

func (r *relay) addMessage(e *evs.Event) {
	groups := e.Groups()
	same := slices.Equal(groups, r.groups)
	if !same {
		r.address(r.find(groups...))
		r.groups = append(r.groups[:0], groups...)
		r.encoded = appendGroups(r.encoded[:0], groups)
	}
	if len(r.receivers) == 0 {
		return
	}
	m := messageRecord(e, &r.parts)
	if m.SameGroups = same; !same {
		m.Groups = r.encoded
	}
	r.buf = m.AppendTo(r.buf)
	r.count()
}

func (r *relay) addRecord(b []byte) {
	if len(r.receivers) == 0 {
		return
	}
	r.buf = append(r.buf, b...)
	r.count()
}

// count counts an event that was added to the buffer.
func (r *relay) count() {
	r.events++
	if len(r.buf) >= flushBytes {
		r.flush()
	}
}

// addReleased does what an event says about a single client; see redirect.Begin.
func (r *relay) addReleased(e *evs.Event) {
	r.s.relaying.Lock()
	x := r.clients[e.SenderHandle]
	r.s.relaying.Unlock()
	if x == nil { // the processor has ended before relayClient learned that the redirection has begun
		return
	}
	switch e.Number {
	case redirect.Begun:
		r.flush()
		r.setGroups(x, e.Groups())
		if !slices.Contains(r.active, x) {
			r.active = append(r.active, x)
			if x.c.allGroups {
				r.allGroups = append(r.allGroups, x)
			}
		}
	case redirect.Ended:
		r.flush()
		r.setGroups(x, nil)
		r.active, r.allGroups = without(r.active, x), without(r.allGroups, x)
		r.s.relaying.Lock()
		r.remove(e.SenderHandle)
		r.s.relaying.Unlock()
		close(x.ended)
	default:
		r.address([]*relayedClient{x})
		r.addRecord(ipc.AppendReleased(nil, e.Number))
	}
}

func without(list []*relayedClient, x *relayedClient) []*relayedClient {
	return slices.DeleteFunc(list, func(y *relayedClient) bool { return y == x })
}

func (r *relay) setGroups(x *relayedClient, groups []evs.Group) {
	for _, g := range x.groups {
		if r.byGroup[g] = without(r.byGroup[g], x); len(r.byGroup[g]) == 0 {
			delete(r.byGroup, g)
		}
	}
	x.groups = slices.Clone(groups)
	for _, g := range groups {
		r.byGroup[g] = append(r.byGroup[g], x)
	}
}

// find returns the clients that get messages to these groups. The list is valid until the next call.
func (r *relay) find(groups ...evs.Group) []*relayedClient {
	r.searches++
	r.found = r.found[:0]
	add := func(list []*relayedClient) {
		for _, x := range list {
			if x.search != r.searches {
				x.search = r.searches
				r.found = append(r.found, x)
			}
		}
	}
	add(r.allGroups)
	for _, g := range groups {
		add(r.byGroup[g])
	}
	return r.found
}

// address sets the clients that receive the following records.
func (r *relay) address(list []*relayedClient) {
	if !slices.Equal(list, r.receivers) {
		r.flush()
		r.receivers = append(r.receivers[:0], list...)
	}
}

// flush gives the buffer to its receivers.
func (r *relay) flush() {
	if len(r.buf) == 0 {
		return
	}
	clients := len(r.receivers)
	r.s.counters.Events.Add(uint64(r.events * clients))
	r.s.counters.EventBytes.Add(uint64(len(r.buf) * clients))
	pieces, ok := r.s.memory.store(r.uid, nil, r.buf, clients)
	for _, x := range r.receivers {
		x.c.received.Add(uint64(r.events))
		if ok {
			x.write(pieces)
		} else {
			x.c.events.account.evict(noMemory)
		}
	}
	r.added += len(r.buf)
	r.events, r.buf = 0, r.buf[:0]
	if cap(r.buf) > keptBytes {
		r.buf = nil
	}
}
