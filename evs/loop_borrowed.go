package evs

// These are the passes of a sender and of a receiver that have borrowed the loop; see turn.

// passForSender is the part of a pass that may run while another goroutine is in Network.Wait: it does not receive,
// and calls neither posted functions nor those of Serve. It reports whether that goroutine can go on sleeping.
func (l *loop) passForSender() (done bool) {
	now := l.clock.now()
	if now >= l.until || l.fatal != nil {
		return false // after a pause, a step would find timeouts that the waiting datagrams disprove
	}
	l.began = now
	l.counters.Passes++
	l.counters.SenderPasses++
	if out := l.stepProtocol(now); len(out.Trains) > 0 {
		out.NoWait = true // the sender may be a call that must not block
		if err := l.net.Send(out); err != nil {
			l.fail(err)
			return false
		}
	}
	l.deliver()
	l.collect(now)
	l.publish(now)
	l.out.noteSenderPass()
	return l.fatal == nil && l.deadline(now) >= l.until && !l.servers.haveEvents(l.fanout)
}

// runUntilRoused waits for the network and runs passes, in place of a wait for h.wake.
func (l *loop) runUntilRoused(h *local) error {
	for {
		h.waitsOnNetwork.Store(true) // before the look at h.wake, so that no call of rouse is missed
		if takeSignal(h.wake) {
			h.waitsOnNetwork.Store(false)
			return nil
		}
		err := l.sleep(l.clock.now())
		h.waitsOnNetwork.Store(false)
		if err != nil {
			return err
		}
		now := l.clock.now()
		l.beginPass(now)
		l.counters.ReceiverPasses++
		if _, err := l.pass(now, false); err != nil {
			return err
		}
	}
}
