//go:build unix

package daemon

import (
	"encoding/binary"
	"strings"
	"testing"
	"time"

	"stampede/evs"
	"stampede/internal/ipc"
	"stampede/internal/ipc/ipcio"
	"stampede/wire"
)

// attach makes a new connection, and shows a ticket there.
func (r *rig) attach(number uint64) (*rawClient, ipc.Answer) {
	s := r.rawClient()
	s.request(ipc.Request{Op: ipc.OpAttach}, binary.LittleEndian.AppendUint64(nil, number))
	return s, s.readAnswer()
}

// TestAttach: a second connection becomes the event socket, if it has the ticket, is of the same user, and is the first.
func TestAttach(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		before := countResources(t)
		s := r.rawClient()
		welcome := s.hello(ipc.FlagAttach | ipc.FlagEventRing)
		if welcome.Flags != ipc.Trailers|ipc.AwaitsAttach {
			t.Fatalf("%+v", welcome)
		}
		const foreign = 7 // the number of a ticket of another user
		r.s.tickets.Store(ticket{r.s.clientList()[0].peer.UID + 1, foreign}, make(chan ipcio.Conn, 1))
		refused := func(what string, number uint64) {
			other, a := r.attach(number)
			if a.Op != ipc.Bye || a.Status != ipc.StatusDenied {
				t.Errorf("%s ticket: %+v", what, a)
			}
			other.conn.Close()
		}
		refused("a wrong", welcome.Number+1)
		refused("another user's", foreign)
		events, a := r.attach(welcome.Number)
		if a.Op != ipc.OpAttach || a.Status != ipc.StatusOK {
			t.Fatalf("%+v", a)
		}
		refused("a used", welcome.Number)
		s.ask(ipc.Request{Op: ipc.OpJoin, Groups: []wire.Group{wire.Group(group)}})
		const size = 500_000 // more than the socket holds
		s.request(ipc.Request{Op: ipc.OpMcast, Flags: ipc.FlagJoined, Guarantee: uint8(evs.Agreed)}, make([]byte, size))
		for _, want := range []ipc.Kind{ipc.KindRegular, ipc.KindDeliver} {
			if b, err := events.in.ReadRecord(events.conn); err != nil || ipc.KindOf(b) != want || want == ipc.KindDeliver && len(b) < size {
				t.Fatalf("%d bytes, want %v: %v", len(b), want, err)
			}
		}
		s.conn.Close()
		if a := events.readAnswer(); a.Status != ended {
			t.Errorf("after the end: %+v", a)
		}
		events.conn.Close()
		before.checkRestored(t)
	})
}

// TestNoAttach: a client whose second connection does not come is disconnected, and its ticket is void.
func TestNoAttach(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		s, began := r.rawClient(), time.Now()
		s.hello(ipc.FlagAttach)
		if a := s.readAnswer(); a.Status != ipc.StatusClosed || !strings.Contains(string(a.Body), "second connection") {
			t.Errorf("%v: %s", a.Status, a.Body)
		}
		wantElapsed(t, began, time.Minute)
		eventually(t, "no client", func() bool { return r.s.Clients() == 0 })
		r.s.tickets.Range(func(ticket, _ any) bool { t.Errorf("ticket %v is valid", ticket); return true })
	})
}

// A program's event loop can be busy before its hello, and again before its second connection.
func TestBusyProgramConnects(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		s := r.rawClient()
		time.Sleep(50 * time.Second)
		welcome := s.hello(ipc.FlagAttach)
		time.Sleep(50 * time.Second)
		if _, a := r.attach(welcome.Number); a.Op != ipc.OpAttach || a.Status != ipc.StatusOK {
			t.Errorf("the welcome is %+v, and the answer to the attach %+v", welcome, a)
		}
	})
}

func TestWaitForAttachEndsWithTheProgramOrTheDaemon(t *testing.T) {
	for name, end := range map[string]func(*rig, *rawClient){
		"program": func(_ *rig, s *rawClient) { s.conn.Close() },
		"daemon":  func(r *rig, _ *rawClient) { r.s.stop() },
	} {
		t.Run(name, func(t *testing.T) {
			withRig(t, func(t *testing.T, r *rig) {
				s := r.rawClient()
				s.hello(ipc.FlagAttach)
				began := time.Now()
				end(r, s)
				eventually(t, "no client", func() bool { return r.s.Clients() == 0 })
				if took := time.Since(began); took > time.Second {
					t.Errorf("the handle has stayed for %v of simulated time", took)
				}
			})
		})
	}
}
