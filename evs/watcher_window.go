package evs

import (
	"fmt"
	"time"
)

// The window is at most what the smallest receive buffer of all members holds. Without CAP_NET_ADMIN, the kernel silently
// limits that buffer to net.core.rmem_max. Light loads do not notice, so the log tells of it only when messages wait.

// windowChecks is the number of checks in a row that must find messages waiting for the window. They also wait for it
// after the crash of a member, but not for so long.
const windowChecks = 3

// windowWatch finds out whether a window far below its setting holds this processor's messages back.
type windowWatch struct {
	waited time.Duration // total time for which messages had waited for the window at the last check
	streak int           // checks in a row that found them waiting
}

// note takes the counters of one check. setting is Limits.WindowBytes.
func (w *windowWatch) note(c *counters, setting int) {
	var waited time.Duration
	for _, m := range c.waited {
		if m.Name == "window" || m.Name == "overload" {
			waited += time.Duration(m.Value)
		}
	}
	isSmall := c.Flow.WindowBytes < setting/2 && c.Flow.Bottleneck == 0 // congestion also makes the window small
	if isSmall && waited-w.waited > watchInterval/10 {
		w.streak++
	} else {
		w.streak = 0
	}
	w.waited = waited
}

func (w *windowWatch) holdsBack() bool { return w.streak >= windowChecks }

// checkWindow warns once if a small receive buffer limits what this processor sends.
func (w *watcher) checkWindow() {
	if w.window.holdsBack() {
		return
	}
	c, setting := w.stats.copyOfCounters(), w.links.opened.Limits.WindowBytes
	w.window.note(&c, setting)
	if w.window.holdsBack() {
		w.log.warn("a small window holds this sender back", "window", c.Flow.WindowBytes, "setting", setting, "advice", w.windowAdvice())
	}
}

// windowAdvice says why the window is smaller than its setting, and how to enlarge it.
func (w *watcher) windowAdvice() string {
	const defaultBuffer = 8 << 20 // what package sock requests
	c, f := w.links.opened, &w.net.facts
	needed := c.Limits.WindowBytes / f.DatagramBytes * max(f.Charge.Datagram, f.DatagramBytes)
	request := max(needed/2, defaultBuffer) // the kernel doubles it
	cause := "the receive buffer of this host is too small"
	if f.ReceiveBufferBytes >= needed {
		cause = "another member has a small receive buffer, unless its setting window is lower"
	}
	cure := fmt.Sprintf("run sysctl -w net.core.rmem_max=%d", request)
	if c.Socket.ReceiveBufferBytes != 0 || request > defaultBuffer {
		cure += " and set receive-buffer (Socket.ReceiveBufferBytes in Go) to that number"
	}
	return fmt.Sprintf("%s: %s on all hosts, and restart their processors", cause, cure)
}
