package daemon

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"time"

	"stampede/evs"
	"stampede/internal/friend"
	"stampede/internal/ipc"
	"stampede/internal/ipc/ipcio"
)

// This file has the steps between the states of client_state.go. Any goroutine may call its methods, except endRequests
// and warnOfLoss, which belong to the client's own.
//
// A program that is too slow gets its bye before the seal. A send that meets the seal alone takes it for a stop, and would
// return the wrong error.

const byeTimeout = time.Second // time limit for writing the last answer to a client

var errEnded = errors.New("the daemon has ended")

// isStopped reports whether the daemon reads no more requests of the client.
func (c *client) isStopped() bool {
	state := c.end.state()
	return state == stateClosed || c.s.stopping.Load() && !state.isDraining()
}

// canSend reports whether the client has a handle, and has had its welcome.
func (c *client) canSend() bool { return c.welcomed.Load() && c.handle != nil }

// seal makes the program's later requests fail, and lets a stopping daemon read the earlier ones.
func (c *client) seal() {
	switch {
	case !c.canSend():
	case ipcio.HasShutDown(c.conn): // Such a program writes no more, and waits for its bye.
		c.end.advance(stateDeparted)
	case ipcio.CanSeal:
		c.end.advance(stateSealed)
		c.refuseRequests()
	}
}

// refuseRequests seals the request ring and the request socket.
func (c *client) refuseRequests() {
	c.sealRing() // first: a program whose doorbell fails looks for the seal
	c.conn.CloseRead()
}

// endRequests is called with the reason why the client's goroutine executes no more requests. It disconnects a client that
// has broken the protocol. If the reason lies with the daemon, it waits for the bye, because events are still to come.
func (c *client) endRequests(err error) {
	from, _ := c.end.advance(stateDrained)
	if os.IsTimeout(err) || errors.Is(err, net.ErrClosed) || err == io.EOF && from == stateSealed {
		select {
		case <-c.disconnected:
		case <-c.s.ctx.Done():
		}
		return
	}
	if _, ok := err.(net.Error); !ok && (errors.Is(err, ipc.ErrLength) || errors.Is(err, ipc.ErrRecord)) {
		c.s.counters.Malformed.Add(1)
		c.disconnect(ipc.StatusMalformed, err.Error())
	}
}

// endWithDaemon disconnects the client because the processor or the server has ended.
//
// StatusClosed tells a program that it has got all events, so the bye waits for those in the queue. If the time runs out,
// endEvents comes first with StatusSlow.
func (c *client) endWithDaemon() {
	reason := context.Cause(c.s.ended)
	if reason == nil || reason == evs.ErrClosed || c.s.sealing.Load() {
		reason = errEnded
	}
	awaitsQuorum := c.canSend() && c.isCPG && c.s.corosync.Undecided() // No decision can come any more, so those events stay undelivered.
	if c.canSend() && !awaitsQuorum && c.events.bytes.Load() > 0 {
		c.seal()         // A daemon that fails has not done that.
		c.handle.Close() // The processor of an admin socket may go on, and would add events.
		c.events.awaitEmpty(time.Now().Add(backlogTimeout))
	}
	c.disconnect(ipc.StatusClosed, reason.Error())
}

// disconnect ends the connection, and returns when the bye is written. Only the first call gives its reason to the program.
func (c *client) disconnect(status ipc.Status, text string) { c.beginDisconnect(status, text)() }

// beginDisconnect is the part of disconnect that does not block, after which no other reason can reach the program. It returns the rest.
//
// A program that is too slow, loses a right, or is disconnected by an operator has sent its messages by right. So the daemon
// still takes them, unless the present policy refuses one.
func (c *client) beginDisconnect(status ipc.Status, text string) (rest func()) {
	target := stateClosed
	keepsSends := status == ipc.StatusSlow || status == ipc.StatusDenied || status == ipc.StatusDisconnected
	if keepsSends && c.canSend() && ipcio.CanSeal {
		target = stateDismissed
	}
	from, to := c.end.advance(target)
	if from.hasBye() {
		return func() {
			<-c.disconnected
			if from == stateDismissed && to == stateClosed {
				c.closeRequests()
			}
		}
	}
	return func() {
		defer close(c.disconnected)
		hasEvents := c.welcomed.Load() && c.events != nil
		if hasEvents && c.isCPG && status != ipc.StatusClosed {
			c.events.expel()
		}
		c.sendBye(status, text)
		if to == stateDismissed {
			c.conn.CloseWrite()
			c.refuseRequests()
		} else {
			c.closeRequests()
		}
		switch {
		case !hasEvents:
		case status == ipc.StatusClosed || status == ipc.StatusDisconnected:
			c.events.finish(finishTimeout)
		default:
			c.events.finish(0)
		}
	}
}

// closeRequests closes the request socket, which also ends a handshake.
func (c *client) closeRequests() {
	switch {
	case !c.welcomed.Load():
	case c.awaitsResultOfStop():
		c.keepOpenUntilReleased()
	case c.handle != nil && c.ring == nil && ipcio.HasInput(c.conn):
		c.end.noteLoss(lossUnread)
	}
	c.conn.Close()
}

// sendBye tells the client why the daemon ends the connection, and which messages it has taken.
func (c *client) sendBye(status ipc.Status, text string) {
	c.conn.SetWriteDeadline(time.Now().Add(byeTimeout)) // also ends a write that holds c.writing
	a := ipc.Answer{Op: ipc.Bye, Status: status, Number: c.unconfirmed.Load(), Body: []byte(text)}
	if c.end.loss() == lossDeferred || friend.Of(c.s.p).HasLostMessages() { // Only a flush shows that a message is not among those.
		a.Flags = ipc.MayHaveLost
		a.Number = c.flushed.Load()
	}
	if c.awaitsResultOfStop() {
		a.Flags |= ipc.ResultFollows
	}
	c.write(a.AppendTo(nil))
}

// warnOfLoss logs a warning if the daemon has ended before it has sent all messages. The client must be disconnected.
func (c *client) warnOfLoss() {
	if c.ring != nil && (!c.ring.IsEmpty() || c.ring.IsOverrun()) {
		c.end.noteLoss(lossUnread)
	}
	if reason := c.end.loss(); reason != noLoss && c.s.isEnding() {
		c.s.lost.Store(true)
		c.s.logger.Warn("the last messages of a program may be lost: the daemon has stopped before it could send them", c.attributes("reason", reason.String())...)
	}
}

// endSlow disconnects a client that does not read its events. It does not block.
func (c *client) endSlow(why string) {
	c.s.counters.Slow.Add(1)
	if c.s.isEnding() {
		c.s.lost.Store(true)
	}
	c.s.logClient(&c.s.endings, slog.LevelWarn, "client disconnected: it does not read its events", c.attributes("why", why)...)
	go c.beginDisconnect(ipc.StatusSlow, "the program has not read its events: "+why)()
}

// endEvents disconnects the client if it is to blame for the failure of its queue. One that has only closed its event
// socket may go on sending.
func (c *client) endEvents(err error) {
	switch {
	case err == errTooFar:
		c.endSlow(fmt.Sprintf("more than %d bytes are waiting (client-queue, max-client-queue)", c.events.maxBytes))
	case os.IsTimeout(err) && c.s.isEnding():
		c.endSlow(fmt.Sprintf("the daemon has ended, and the last %d bytes of them are lost", c.events.bytes.Load()))
	case errors.Is(err, ipc.ErrRecord):
		c.s.counters.Malformed.Add(1)
		go c.beginDisconnect(ipc.StatusMalformed, err.Error())()
	}
}

// evict disconnects the client, because there is no memory for its events or those of others.
func (c *client) evict(why string) {
	c.endSlow(why) // first, or a stop could take the empty queue for delivered
	c.events.abandon()
}
