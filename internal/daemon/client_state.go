package daemon

import "sync/atomic"

// A program's send returns before the daemon has read the message. So a connection ends in two steps: the daemon seals it, which
// makes later sends fail, and it executes the earlier requests. The bye follows those at a stop, because it must tell
// whether the cluster has the messages. It precedes them if a program is dismissed, because the failed send must tell why.
// So a dismissed program may report its last messages as lost, although the daemon still sends them after the bye.
//
//	serving ──> sealed or departed ──> drained ──> closed      the daemon stops
//	serving ─────────────────────────> drained ──> closed      the program ends
//	serving ──> dismissed ───────────────────────> closed      the program is too slow, loses a right, or is disconnected
//
// Every state also leads straight to closed: if the program breaks the protocol, a message is refused, or a stop runs out of time.

// clientState is how far a client's connection has come towards its end. It only grows.
type clientState uint32

const (
	stateServing   clientState = iota // Requests are executed as they come.
	stateDeparted                     // A stop has found that the program writes no more. Its last requests are executed.
	stateSealed                       // A stop has sealed the connection. The earlier requests are executed.
	stateDrained                      // No more requests are executed, and the bye is still to come.
	stateDismissed                    // The program gets its bye and the seal. The earlier requests are executed.
	stateClosed                       // The program gets its bye, and no more requests are executed.
)

func (s clientState) String() string {
	return [...]string{"serving", "departed", "sealed", "drained", "dismissed", "closed"}[s]
}

// toward returns the state that follows s when something happens that would take a serving client to the target.
func (s clientState) toward(target clientState) clientState {
	switch {
	case s == stateDeparted && target == stateSealed:
		return s
	case s == stateDrained && target == stateDismissed, s == stateDismissed && target == stateDrained:
		return stateClosed
	}
	return max(s, target)
}

// isDraining reports whether the daemon executes the client's requests up to an end that is already fixed.
func (s clientState) isDraining() bool {
	return s == stateDeparted || s == stateSealed || s == stateDismissed
}

// hasBye reports whether the bye has been sent, or is being sent.
func (s clientState) hasBye() bool { return s >= stateDismissed }

// loss is why messages that a program has sent with success have not reached the processor.
type loss uint32

const (
	noLoss       loss = iota
	lossUnread        // The daemon has ended while requests were left in the socket or the ring.
	lossRefused       // The processor had ended when the daemon gave it a message.
	lossDeferred      // A request has failed after it had waited for a roll call, although it counted as accepted.
)

func (l loss) String() string { return [...]string{"none", "unread", "refused", "deferred"}[l] }

// clientEnd has the state and the loss of a client. Any goroutine may use it.
type clientEnd struct{ current, lost atomic.Uint32 }

func (e *clientEnd) state() clientState { return clientState(e.current.Load()) }
func (e *clientEnd) loss() loss         { return loss(e.lost.Load()) }

// advance moves the state toward a target, and returns the states before and after that.
func (e *clientEnd) advance(target clientState) (from, to clientState) {
	for {
		from = e.state()
		to = from.toward(target)
		if e.current.CompareAndSwap(uint32(from), uint32(to)) {
			return from, to
		}
	}
}

// noteLoss records a reason, and reports whether it is new. Of several reasons, the one that is declared last is kept,
// because only lossDeferred changes the bye.
func (e *clientEnd) noteLoss(reason loss) bool {
	for {
		before := e.loss()
		if before >= reason {
			return false
		}
		if e.lost.CompareAndSwap(uint32(before), uint32(reason)) {
			return true
		}
	}
}
