package evs

import (
	"cmp"
	"errors"
	"slices"
	"sync/atomic"
	"syscall"
	"time"

	"stampede/internal/kernel/crashnotice"
	"stampede/internal/protocol/core"
	"stampede/sock"
)

var crashNoticeEnabled atomic.Bool

// EnableCrashNotice makes the processors of this program tell the other members when the process dies.
// The others then go on within milliseconds instead of after Config.FailureTimeout, and see the same
// events. A host that freezes or loses its network still costs the timeout.
//
// Call it at the top of main. For each processor, Start then runs the program again as a child process, with the same
// arguments and environment. There EnableCrashNotice does not return: it sleeps until the parent dies.
//
// All init functions of the program and its packages run a second time, in the child, and so does whatever main does
// before the call. That code must not truncate a file, take a lock or bind a port. Nor may it start the program again, as
// some crash reporters do. In the child, an init function may see "crash-notice" in os.Args[0] instead of the program's name.
//
// The child has the same flags as its parent. So pkill -9 -f with a pattern that matches only flags kills both, and the
// notice may be lost. Begin the pattern with the program's name, or kill by process ID.
//
// The child needs Linux. If it cannot start, or dies, the processor logs one warning, and a crash costs the timeout.
// See docs/failover.md.
func EnableCrashNotice() {
	crashnotice.RunIfChild()
	crashNoticeEnabled.Store(true)
}

// noticeInterval is the longest time, in ns, between two renewals of the child's notice. A new configuration, key or
// link causes one at once. The interval covers the rest, such as a new path to a peer.
const noticeInterval = int64(time.Second)

// crashNotice tells the other members when a processor ends without Leave. Only the holder of the loop uses it.
type crashNotice struct {
	core *core.Core
	net  *network
	log  *logger

	enabled bool
	child   *crashnotice.Child // nil if there is none
	stopped *crashnotice.Child // the child after stopChild; nil before
	due     int64              // time (ns) of the next renewal
}

// start starts the child, if the program has enabled notices.
func (n *crashNotice) start() {
	n.enabled = crashNoticeEnabled.Load()
	if !n.enabled || n.net.simulated {
		return
	}
	err := errors.New("Config.Network has no sockets: embed *sock.Socket in it")
	if n.net.descriptors != nil {
		n.child, err = crashnotice.Start()
	}
	if err != nil {
		n.fail(err)
	}
}

// outdate makes a renewal due.
func (n *crashNotice) outdate() { n.due = 0 }

// renewIfDue gives the child a notice for the present key, peers and links. The last batch of the protocol must have been sent.
func (n *crashNotice) renewIfDue(now int64) {
	if n.child == nil || now < n.due {
		return
	}
	n.due = now + noticeInterval
	var err error
	n.net.descriptors.WithDescriptors(func(fds []int, links []sock.Info) {
		err = n.child.Update(n.prepare(now, fds, links))
	})
	if err != nil {
		n.fail(err)
	}
}

// prepare returns the notice for the child. fds and links are as in sock.Socket.WithDescriptors.
func (n *crashNotice) prepare(now int64, fds []int, links []sock.Info) (notice crashnotice.Notice) {
	out := n.core.CrashNotice(now)
	if len(out.Trains) > 0 { // the datagrams differ only in their nonces
		notice.Datagram = slices.Concat(out.Datagram(&out.Trains[0], 0, nil)...)
	}
	for i, info := range links {
		if fds[i] < 0 {
			continue
		}
		k := crashnotice.Link{Socket: fds[i], Interface: info.InterfaceIndex, TTL: info.TTL}
		for _, train := range out.Trains {
			if int(train.Link) == i {
				k.To = append(k.To, cmp.Or(train.To, info.Group))
			}
		}
		notice.Links = append(notice.Links, k)
	}
	return notice
}

func (n *crashNotice) fail(err error) {
	n.log.warn("no crash notice: the others will notice a crash only after the failure timeout", "error", err)
	n.stopChild()
}

func (n *crashNotice) stopChild() {
	if n.child != nil {
		n.child.Stop()
		n.stopped = n.child
		n.child = nil
	}
}

// awaitChild waits until a child that was stopped has exited. It may block for a second, so call it only after the loop has ended.
func (n *crashNotice) awaitChild() {
	if n.stopped != nil {
		n.stopped.Wait()
	}
}

// send sends the notice from this process, unless the processor has left in good order.
func (n *crashNotice) send(now int64) {
	if !n.enabled || n.core.Left() {
		return
	}
	out := n.core.CrashNotice(now)
	out.NoLoopback = false
	out.PreferUDP = true
	out.NoWait = true
	crashnotice.Repeat(func() { n.net.Send(out) }) // after an error, the timeout remains
}

// openSocket is sock.Open. With crash notices it waits briefly for a port that is in use, because the child of this
// program's last run may still be sending from it.
func openSocket(c sock.Config) (*sock.Socket, error) {
	const limit = 250 * time.Millisecond
	isInUse := func(k sock.LinkInfo) bool { return errors.Is(k.Err, syscall.EADDRINUSE) }
	for pause := time.Millisecond; ; pause *= 2 {
		s, err := sock.Open(c)
		inUse := errors.Is(err, syscall.EADDRINUSE) || err == nil && slices.ContainsFunc(s.Links(), isInUse)
		if !inUse || !crashNoticeEnabled.Load() || pause > limit {
			return s, err
		}
		if err == nil {
			s.Close()
		}
		time.Sleep(pause)
	}
}
