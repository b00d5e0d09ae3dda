package trial

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"

	"stampede/internal/replication"
)

// Gateway is a client outside the cluster. It has a session with many commands in flight, and resends the unanswered ones when it moves.
type Gateway struct {
	key      replication.SessionKey
	calls    []*Call // all commands of the session so far; calls[i] has the sequence number i+1
	received int     // number of commands, from the first on, whose results the client has received
	retiring bool    // whether the session is to be retired (closed), and so gets no new commands

	conn *connection
}

// connection is the state that one run of a replica has for a Gateway.
type connection struct {
	host    *Host
	life    uint64
	sent    int            // sequence number up to which the commands were submitted on this connection, or answered on earlier ones
	serials []uint64       // serial numbers of the batches of commands that were submitted on this connection
	early   map[int][]byte // results that have arrived, perhaps before earlier ones, by the command's sequence number
	waits   bool           // whether a request to open or retire (close) the session is still unanswered
}

// serves reports whether h takes outside clients.
func (h *Host) serves() bool {
	return h.Core != nil && h.Ended == nil && h.version > 0 && h.Core.Ready()
}

// Unanswered returns how many commands and requests of the gateway have no answer.
func (g *Gateway) Unanswered() int {
	if g.retiring {
		return 1
	}
	return len(g.calls) - g.received
}

// Move connects the gateway to a replica. The previous replica abandons every nth of the gateway's batches, or none if n is 0.
// This can leave gaps in the session's commands.
func (g *Gateway) Move(h *Host, n int) {
	if c := g.conn; c != nil && c.host.number == c.life && n > 0 {
		for i := 0; i < len(c.serials); i += n {
			c.host.Core.Abandon(c.serials[i])
		}
	}
	g.conn = &connection{host: h, life: h.number, sent: g.received, early: map[int][]byte{}}
}

// Host returns the replica that the gateway is connected to, or nil.
func (g *Gateway) Host() *Host {
	if c := g.conn; c != nil && c.host.number == c.life && c.host.serves() {
		return c.host
	}
	return nil
}

// Retire makes the gateway close its session, as its successor would after a crash. Then it opens a new one.
func (g *Gateway) Retire() { g.retiring = g.key.ID != 0 }

// Send adds commands, and submits all that the connection has not seen, in batches of some size. Without a session, it opens one instead.
func (g *Gateway) Send(commands, size int) {
	h, c := g.Host(), g.conn
	if h == nil || c.waits {
		return
	}
	if g.key.ID == 0 || g.retiring {
		g.request(h, c)
		return
	}
	j := h.Judge
	for range commands {
		call := j.begin(false, 1)[0]
		if n := len(g.calls); n > 0 {
			call.after = g.calls[n-1]
		}
		g.calls = append(g.calls, call)
		j.calls[g.command(len(g.calls))] = call
	}
	for c.sent < len(g.calls) {
		first, b := c.sent+1, replication.Batch(nil)
		for ; c.sent < min(len(g.calls), first-1+size); c.sent++ {
			b = b.Append([]byte(g.command(c.sent + 1)))
		}
		j.Log("%d gets the commands %d to %d of session %d", h.ID, first, c.sent, g.key.ID)
		serial := h.Core.SubmitSession(h.Now(), g.key, uint64(first), uint64(g.received), b)
		c.serials = append(c.serials, serial)
		h.outside[serial] = func(a *replication.Answer) { g.receive(c, first, a) }
	}
}

func (g *Gateway) command(number int) string { return fmt.Sprintf("s%d.%d", g.key.ID, number) }

// request asks to open the session, or to retire it.
func (g *Gateway) request(h *Host, c *connection) {
	c.waits = true
	if !g.retiring {
		secret := [16]byte{byte(h.number), 1}
		h.outside[h.Core.SubmitOpen(h.Now(), secret, fmt.Sprint("user", h.ID))] = func(a *replication.Answer) {
			if c.waits = false; g.conn == c {
				g.key = replication.SessionKey{ID: a.Client, Secret: secret}
			}
		}
		return
	}
	h.outside[h.Core.SubmitRetire(h.Now(), g.key)] = func(a *replication.Answer) {
		if g.conn != c {
			return
		}
		for i, call := range g.calls {
			if call.barred = true; a.Err != nil || (call.Value != 0) != (uint64(i) < a.Last) {
				h.Judge.Fail("session %d is retired after command %d, error %v, and command %d has the effect %d", g.key.ID, a.Last, a.Err, i+1, call.Value)
			}
		}
		if j := h.Judge; j.owesEnd(g.key.ID, uint64(len(j.steps))) {
			j.Fail("session %d is retired, and the machine was not told", g.key.ID)
		}
		*g = Gateway{}
	}
}

// receive takes the answer to the commands from number first on.
func (g *Gateway) receive(c *connection, first int, a *replication.Answer) {
	j := c.host.Judge
	if g.conn != c || g.retiring {
		return
	}
	if a.Err != nil { // only the batches of connections that the gateway has left have holes
		j.Fail("the commands of session %d from %d on get the error: %v", g.key.ID, first, a.Err)
	}
	for i, r := range a.Results {
		c.early[first+i] = r
	}
	for r := c.early[g.received+1]; r != nil; r = c.early[g.received+1] {
		n, _ := binary.Uvarint(r)
		call := g.calls[g.received]
		if g.received++; int(n) != call.Value {
			j.Fail("command %s gets the result %d, and has had the effect %d", g.command(g.received), n, call.Value)
		}
		j.end([]*Call{call}, int(n))
		j.revealed = max(j.revealed, int(n))
		j.Pipelined++
	}
}

// Follower reads the output of the service, at any replica.
type Follower struct{ position replication.Position }

// Follow reads what a replica has after the follower's position. Each event must be that of the next step.
func (f *Follower) Follow(h *Host) {
	if !h.serves() {
		return
	}
	j, ring := h.Judge, h.sessions.Output()
	events, err := ring.After(f.position, nil)
	if errors.Is(err, replication.ErrDropped) {
		missed := 0
		for _, s := range j.steps[f.position.Event:h.steps] {
			missed += len(s.event()) + 16
		}
		if missed <= keepBytes {
			j.Fail("%d has dropped the %d bytes after event %d", h.ID, missed, f.position.Event)
		}
		f.position = replication.Position{Event: ring.Last().Event}
		return
	}
	if err != nil || len(events) == 0 && f.position.Event < h.steps {
		j.Fail("%d has taken %d steps, and has no event after %v: %v", h.ID, h.steps, f.position, err)
	}
	for _, e := range events {
		if n := f.position.Event + 1; e.Event != n || e.Topic != n || !bytes.Equal(e.Data, j.steps[n-1].event()) {
			j.Fail("the follower at %v gets the event %+v from %d", f.position, e, h.ID)
		}
		f.position = e.Position
		j.Followed++
	}
}
