package daemon

import (
	"fmt"
	"io"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"stampede/evs"
	"stampede/internal/daemon/ipc"
	"stampede/internal/daemon/ipcio"
)

// client is the connection of one program. The goroutine of run reads its requests; the
// goroutine of deliver writes its events. Fields without a comment on concurrency
// belong to run, and are constant after the welcome.
type client struct {
	s     *Server
	id    uint64
	conn  *net.UnixConn // the request socket
	peer  ipcio.Credentials
	name  string
	since time.Time

	// welcomed is set when the fields above and these are constant: other goroutines
	// read them only then. A control connection has no handle and no event socket.
	welcomed     atomic.Bool
	handle       *evs.Handle
	events       *eventSocket
	hold         bool // the cluster waits for this program
	allGroups    bool // the program receives the messages of all groups
	groupChanges bool // the program receives the membership changes of its groups

	requests *ipc.Buffer
	answers  []byte      // encoded answers that were not written yet
	groups   []evs.Group // groups of the client's last message, for ipc.FlagSameGroups
	joined   []evs.Group // groups that the client has joined
	services []string    // replicated services of which the client is a replica
	counted  bool        // countJoined has counted this client
	room     int         // bytes of the processor's profile that reserveGroups has reserved; guarded by s.mu
	stalled  uint64      // value of events.progress when the client stopped reading; see waitForReader

	memory *ipcio.MemoryWriter // shared memory for events, or nil; belongs to deliver

	writing        sync.Mutex    // held while answers are written
	flushes        chan struct{} // limits the goroutines that wait for Handle.Flush
	disconnectOnce sync.Once
	disconnected   chan struct{} // closed when the daemon has ended the connection

	sent, sentBytes, received atomic.Uint64 // numbers of messages sent, of their payload bytes, and of events received
	unconfirmed               atomic.Uint64 // number of accepted messages for which the client asked for no confirmation
}

const (
	byeTimeout    = time.Second // time limit for writing the last answer to a client
	maxFlushes    = 64          // most Flush requests of one client that wait concurrently
	keptAnswerCap = 1 << 20     // largest buffer for answers that is kept for reuse, in bytes
)

func newClient(s *Server, conn *net.UnixConn) *client {
	peer, _ := ipcio.PeerCredentials(conn) // handshake reports the error
	return &client{s: s, conn: conn, peer: peer, since: time.Now(), disconnected: make(chan struct{}), flushes: make(chan struct{}, maxFlushes)}
}

func (c *client) run() {
	defer c.s.removeClient(c)
	defer c.conn.Close()
	attributes := func(more ...any) []any {
		return append([]any{"client", c.id, "name", c.name, "pid", c.peer.PID, "uid", c.peer.UID}, more...)
	}
	if err := c.accept(); err != nil {
		if _, refused := err.(refusal); refused {
			c.s.logClient(&c.s.refusals, slog.LevelInfo, "client refused", attributes("error", err)...)
		} else {
			c.s.logger.Debug("client has gone before it was accepted", attributes("error", err)...)
		}
		return
	}
	c.s.logger.Debug("client connected", attributes("hold", c.hold)...)
	delivered := make(chan struct{})
	if c.handle == nil {
		close(delivered)
	} else {
		go func() { defer close(delivered); c.deliver() }()
	}
	err := c.serve()
	if c.handle != nil {
		c.handle.Close()
		c.events.limitWrites() // a program may end without closing this socket, while it is full
	}
	if c.counted {
		c.s.countJoined(c.name, -1)
	}
	<-delivered
	c.disconnect(ipc.StatusClosed, "")
	if c.events != nil {
		c.events.wait()
	}
	c.s.logger.Debug("client disconnected", attributes("reason", err)...)
}

// readRequest returns the next request. It writes the answers to earlier ones first, if
// it has to wait or if they are long.
func (c *client) readRequest() ([]byte, error) {
	b, err := c.requests.Next()
	wait := b == nil && err == nil
	if wait || len(c.answers) >= keptAnswerCap {
		if err := c.flushAnswers(); err != nil && c.handle == nil { // with a handle, it may have sent messages before it ended
			return nil, err
		}
	}
	if !wait {
		return b, err
	}
	b, err = c.requests.ReadRecord(c.conn)
	if err == io.EOF && c.requests.Buffered() > 0 {
		c.s.counters.Interrupted.Add(1)
	}
	return b, err
}

func (c *client) flushAnswers() error {
	if len(c.answers) == 0 {
		return nil
	}
	err := c.write(c.answers)
	c.answers = c.answers[:0]
	if cap(c.answers) > keptAnswerCap {
		c.answers = nil
	}
	return err
}

// write writes to the request socket. It may be called from any goroutine.
func (c *client) write(b []byte) error {
	c.writing.Lock()
	defer c.writing.Unlock()
	_, err := c.conn.Write(b)
	return err
}

// sendBye tells the client why the daemon ends the connection, and which messages it has taken.
func (c *client) sendBye(status ipc.Status, text string) {
	c.conn.SetWriteDeadline(time.Now().Add(byeTimeout)) // also ends a write that holds c.writing
	a := ipc.Answer{Op: ipc.Bye, Status: status, Number: c.unconfirmed.Load(), Body: []byte(text)}
	c.write(a.AppendTo(nil))
}

// disconnect ends the connection. The client still gets the events that wait for it if
// the reason is not its own fault. Only the first call has an effect. It may be called
// from any goroutine.
func (c *client) disconnect(status ipc.Status, text string) {
	c.disconnectOnce.Do(func() {
		c.sendBye(status, text)
		close(c.disconnected)
		c.conn.Close() // also ends a handshake
		if !c.welcomed.Load() || c.events == nil {
			return
		}
		if status == ipc.StatusClosed || status == ipc.StatusDisconnected {
			c.events.finish()
		} else {
			c.events.conn.Close()
		}
	})
}

// endSlow disconnects a client that does not read its events.
func (c *client) endSlow(why string) {
	c.s.counters.Slow.Add(1)
	c.s.logClient(&c.s.endings, slog.LevelWarn, "client disconnected: it does not read its events", "client", c.id, "name", c.name, "pid", c.peer.PID, "uid", c.peer.UID, "why", why)
	go c.disconnect(ipc.StatusSlow, "the program has not read its events: "+why)
}

// endTooFar disconnects a client for which too many events wait.
func (c *client) endTooFar() {
	c.endSlow(fmt.Sprintf("more than %d bytes are waiting (client-queue)", c.events.maxBytes))
}

// evict disconnects the client, because there is no memory for its events or those of others.
func (c *client) evict(why string) {
	c.events.abandon()
	c.endSlow(why)
}
