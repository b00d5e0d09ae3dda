package daemon

import (
	"crypto/rand"
	"encoding/binary"
	"errors"
	"net"
	"time"

	"stampede/internal/ipc"
	"stampede/internal/ipc/ipcio"
)

// A program that cannot receive a descriptor makes a second connection, which becomes its event socket. It shows the
// ticket from its welcome there.

// ticket lets one user attach one connection.
type ticket struct {
	uid    uint32
	number uint64
}

// errAttached ends the handshake of a connection that has become the event socket of another client.
var errAttached = errors.New("daemon: the connection is an event socket now")

// attachCheckInterval is how often the daemon checks whether the second connection can still come. Nothing reads the
// first one yet, so a program that has ended would otherwise keep its handle, and delay a stop, until helloTimeout.
const attachCheckInterval = 100 * time.Millisecond

// awaitAttach calls welcome with the number of a new ticket, and returns the connection that shows it.
func (c *client) awaitAttach(welcome func(number uint64) error) (ipcio.Conn, error) {
	var random [ipc.TicketBytes]byte
	rand.Read(random[:])
	t, attached := ticket{c.peer.UID, binary.LittleEndian.Uint64(random[:])}, make(chan ipcio.Conn, 1)
	c.s.tickets.Store(t, attached)
	err := welcome(t.number)
	expired, check := time.After(helloTimeout), time.Tick(attachCheckInterval)
	for err == nil {
		select {
		case conn := <-attached:
			return conn, nil
		case <-c.disconnected:
			err = net.ErrClosed
		case <-expired:
			err = refuse(ipc.StatusClosed, "no second connection has attached within %v", helloTimeout)
		case <-check:
			if c.s.stopping.Load() || ipcio.HasEnded(c.conn) {
				c.disconnect(ipc.StatusClosed, errEnded.Error())
			}
		}
	}
	if _, unused := c.s.tickets.LoadAndDelete(t); !unused {
		return <-attached, nil
	}
	return nil, err
}

// attach gives this connection to the client whose ticket is in the request.
func (c *client) attach(r *ipc.Request) error {
	if len(r.Body) < ipc.TicketBytes {
		return refuse(ipc.StatusMalformed, "an attach needs the %d bytes of the ticket", ipc.TicketBytes)
	}
	attached, ok := c.s.tickets.LoadAndDelete(ticket{c.peer.UID, binary.LittleEndian.Uint64(r.Body)})
	if !ok {
		return refuse(ipc.StatusDenied, "uid %d has no such ticket: a ticket is valid once, for %v, and for the user who got it", c.peer.UID, helloTimeout)
	}
	if from, _ := c.end.advance(stateClosed); !from.hasBye() { // The connection becomes an event socket, so it must get no bye.
		a := ipc.Answer{Op: ipc.OpAttach, ID: r.ID}
		c.write(a.AppendTo(nil))
		c.conn.SetWriteBuffer(smallSendBuffer)
		close(c.disconnected)
	}
	attached.(chan ipcio.Conn) <- c.conn
	return errAttached
}
