package daemon

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"stampede/evs"
	"stampede/internal/daemon/ipc"
	"stampede/internal/daemon/ipcio"
)

var helloTimeout = 5 * time.Second // time limit for a client's first request; tests change it

// refusal is the reason why a client gets no welcome.
type refusal struct {
	status ipc.Status
	text   string
}

func (r refusal) Error() string { return r.status.String() + ": " + r.text }

func refuse(status ipc.Status, format string, args ...any) error {
	return refusal{status, fmt.Sprintf(format, args...)}
}

// accept reads the hello, and answers it with a welcome or a refusal.
func (c *client) accept() error {
	err := c.handshake()
	if r := (refusal{}); errors.As(err, &r) {
		switch count := &c.s.counters; r.status {
		case ipc.StatusDenied:
			count.Denied.Add(1)
		case ipc.StatusTooManyClients:
			count.Busy.Add(1)
		case ipc.StatusBadVersion:
			count.BadVersion.Add(1)
		case ipc.StatusMalformed:
			count.Malformed.Add(1)
		}
		c.sendBye(r.status, r.text)
	}
	return err
}

func (c *client) handshake() (err error) {
	if c.peer, err = ipcio.PeerCredentials(c.conn); err != nil {
		return refuse(ipc.StatusFailed, "the daemon cannot identify the user: %v", err)
	}
	policy := c.s.policy.Load()
	if !policy.mayConnect(c.peer) {
		return refuse(ipc.StatusDenied, "uid %d, gid %d is not among those who may connect (allow-users, allow-groups)", c.peer.UID, c.peer.GID)
	}
	c.conn.SetReadDeadline(time.Now().Add(helloTimeout))
	r, hello, err := c.readHello()
	if err == io.EOF {
		return err
	}
	if err != nil && c.s.stopping.Load() { // see stopAccepting
		return refuse(ipc.StatusClosed, "%v", errEnded)
	}
	if err != nil {
		return refuse(ipc.StatusMalformed, "%v", err)
	}
	c.conn.SetReadDeadline(time.Time{})
	c.name = hello.Name
	if hello.MinVersion > ipc.Version || hello.MaxVersion < ipc.Version {
		return refuse(ipc.StatusBadVersion, "this daemon speaks protocol version %d, the program %d to %d",
			ipc.Version, hello.MinVersion, hello.MaxVersion)
	}
	if c.hold = r.Flags&ipc.FlagHold != 0; c.hold && !policy.mayHold(c.peer) {
		return refuse(ipc.StatusDenied, "uid %d may not make the cluster wait (hold-users, hold-groups)", c.peer.UID)
	}
	if r.Flags&ipc.FlagControl != 0 {
		return c.welcome(r, 0, nil)
	}
	if c.allGroups = r.Flags&ipc.FlagAllGroups != 0; c.allGroups && !policy.mayAdminister(c.peer) {
		return refuse(ipc.StatusDenied, "uid %d may not receive the messages of all groups (admin-users, admin-groups)", c.peer.UID)
	}
	if err := c.awaitAdmission(); err != nil {
		return err
	}
	return c.open(r, hello, policy)
}

func (c *client) readHello() (r ipc.Request, hello ipc.Hello, err error) {
	c.requests = ipc.NewBuffer(ipc.MaxHelloBytes)
	b, err := c.readRequest()
	if os.IsTimeout(err) {
		return r, hello, fmt.Errorf("no hello within %v", helloTimeout)
	}
	if err == nil {
		err = r.Parse(b)
	}
	if err == nil && r.Op != ipc.OpHello {
		err = fmt.Errorf("the first request is %v, not hello", r.Op)
	}
	if err == nil {
		err = hello.Parse(r.Body)
	}
	return r, hello, err
}

// awaitAdmission waits as long as holdClients says, or until the client or the server ends.
// To notice the end of the client it reads, and keeps what it has read.
func (c *client) awaitAdmission() error {
	if c.s.admitted == nil {
		return nil
	}
	over, gone := make(chan struct{}), make(chan struct{})
	defer close(gone)
	go func() {
		defer close(over)
		select {
		case <-c.s.admitted:
		case <-c.s.ctx.Done():
		case <-gone:
		}
		c.conn.SetReadDeadline(time.Unix(1, 0)) // ends the read below
	}()
	for c.requests.Buffered() < ipc.MaxHelloBytes {
		n, err := c.conn.Read(c.requests.Space())
		c.requests.Advance(n)
		if os.IsTimeout(err) {
			break
		}
		if err != nil {
			return err
		}
	}
	<-over
	if c.s.ctx.Err() != nil {
		return evs.ErrClosed
	}
	return c.conn.SetReadDeadline(time.Time{})
}

// open opens the client's handle and event socket, and sends the welcome.
func (c *client) open(r ipc.Request, hello ipc.Hello, policy *Policy) error {
	if err := c.s.addHandle(c.peer.UID); err != nil {
		return err
	}
	own, theirs, err := ipcio.SocketPair(smallSendBuffer)
	if err != nil {
		c.s.removeHandle(c.peer.UID)
		return refuse(ipc.StatusFailed, "%v", err)
	}
	defer theirs.Close()
	// The handle always blocks when its queue is full. The event socket queues what a
	// slow program has not read, unless the cluster is to wait for it.
	c.groupChanges = r.Flags&ipc.FlagGroupChanges != 0
	h, err := c.s.p.Handle(evs.HandleOptions{WhenFull: evs.OverflowBlock, AllGroups: c.allGroups, GroupChanges: c.groupChanges, InParts: true, Name: c.name, PID: int(c.peer.PID)})
	if err != nil {
		own.Close()
		c.s.removeHandle(c.peer.UID)
		return refuse(statusOf(err), "%v", err)
	}
	c.handle = h
	limit := int(min(cmp.Or(hello.QueueBytes, uint64(policy.QueueBytes)), uint64(policy.MaxQueueBytes)))
	if c.events, err = newEventSocket(own, limit, c.hold, &c.s.counters.Behind); err == nil {
		c.events.account = c.s.memory.open(c.peer.UID, c.evict)
		if c.hold {
			c.events.enlarge()
		}
		files := []*os.File{theirs}
		if memory := c.shareMemory(r.Flags); memory != nil {
			defer memory.Close()
			files = append(files, memory)
		}
		err = c.welcome(r, limit, files)
	}
	if err != nil {
		own.Close()
		c.handle.Close()
		c.closeMemory()
	}
	return err
}

// shareMemory creates shared memory for the client's events, if it asks for that. It
// returns nil if there is none: all events go through the socket then.
func (c *client) shareMemory(flags uint8) *os.File {
	if flags&ipc.FlagShare == 0 {
		return nil
	}
	memory, file, err := ipcio.CreateMemory("stampede-events", sharedBytes)
	if err != nil {
		c.s.logger.Debug("no shared memory for a client, its events go through the socket", "client", c.id, "error", err)
		return nil
	}
	c.memory = memory
	return file
}

// welcome answers the hello, and passes files to the client.
func (c *client) welcome(r ipc.Request, queueBytes int, files []*os.File) error {
	w := ipc.Welcome{Version: ipc.Version, Self: wireMember(c.s.p.Self()), MaxMessageBytes: uint32(c.s.p.Config().Limits.MaxMessageBytes),
		MaxGroups: evs.MaxGroups, QueueBytes: uint64(queueBytes), Daemon: c.s.options.Version}
	var oob []byte
	if c.handle != nil {
		w.Origin = c.handle.ID()
		oob = ipcio.Rights(files)
	}
	a := ipc.Answer{Op: ipc.OpHello, Flags: ipc.Trailers, ID: r.ID, Body: w.AppendTo(nil)}
	c.requests.SetMaxRecord(w.MaxRequestBytes())
	c.welcomed.Store(true)
	_, _, err := c.conn.WriteMsgUnix(a.AppendTo(nil), oob, nil)
	return err
}
