package replica

import (
	"context"
	"crypto/tls"
	"io"
	"slices"
	"sync"
	"time"

	"stampede/internal/replication/port"
)

// The costly part of a TLS handshake lies between the client's first message and the replica's reply. A handshake has a
// turn only for that part, so silent and distant clients hold up nobody. Package tls does not show these two events on
// a connection that the program has made, so a handshakeProbe asks the kernel.
const (
	// probeInterval is how often a handshake with a turn is checked for its reply.
	probeInterval = time.Millisecond
	// maxTurn ends the turn of a handshake that waits for something, such as the program's GetCertificate.
	maxTurn = 200 * time.Millisecond
	// blindTurn replaces it if the probe cannot tell whether the client's message is complete.
	blindTurn = 10 * time.Millisecond
)

// handshakeGate limits how many TLS handshakes compute at a time, so that a crowd of returning clients leaves CPU time
// to the connected ones and to the processor. The newest goes first, because the clients of the older ones are trying
// other replicas by now, or are about to give up.
type handshakeGate struct {
	mu      sync.Mutex
	free    int             // turns that nobody has
	waiting []chan struct{} // a channel for each waiting handshake, oldest first; closing it grants a turn
}

// enter waits for a turn, and reports false if ctx ends first.
func (g *handshakeGate) enter(ctx context.Context) bool {
	turn := make(chan struct{})
	g.mu.Lock()
	g.waiting = append(g.waiting, turn)
	g.grant()
	g.mu.Unlock()
	select {
	case <-turn:
		return true
	case <-ctx.Done():
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	i := slices.Index(g.waiting, turn)
	if i >= 0 {
		g.waiting = slices.Delete(g.waiting, i, i+1)
	}
	return i < 0
}

func (g *handshakeGate) leave() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.free++
	g.grant()
}

// grant gives a free turn to the newest waiting handshake. The caller holds g.mu.
func (g *handshakeGate) grant() {
	if last := len(g.waiting) - 1; last >= 0 && g.free > 0 {
		close(g.waiting[last])
		g.waiting = g.waiting[:last]
		g.free--
	}
}

var errNoTurn = port.Errorf(port.Unavailable, "other clients' handshakes have kept the replica busy for %v: "+
	"give it more CPU time, or a cheaper key such as ECDSA", port.HelloTimeout)

// handshake completes a TLS handshake in its turn. The connection must have a deadline.
func (g *handshakeGate) handshake(ctx context.Context, conn *tls.Conn) error {
	if conn.ConnectionState().HandshakeComplete { // The program's listener has already done the handshake.
		return nil
	}
	probe := newHandshakeProbe(conn.NetConn())
	complete, err := probe.awaitClientHello()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, port.HelloTimeout)
	defer cancel()
	if !g.enter(ctx) {
		if ctx.Err() == context.Canceled || probe.clientHasLeft() {
			return io.EOF
		}
		return errNoTurn
	}
	if probe.clientHasLeft() {
		g.leave()
		return io.EOF
	}
	limit := blindTurn
	if complete {
		limit = maxTurn
		conn.SetDeadline(time.Now().Add(port.HelloTimeout)) // the wait was not the client's fault
	}
	done := make(chan struct{})
	defer close(done)
	go g.leaveAfterReply(probe, probe.segmentsSent(), limit, done)
	return conn.Handshake()
}

// leaveAfterReply ends a turn when the socket has sent more than before, the limit has passed, or done is closed.
func (g *handshakeGate) leaveAfterReply(probe handshakeProbe, before uint32, limit time.Duration, done <-chan struct{}) {
	defer g.leave()
	ticker := time.NewTicker(probeInterval)
	defer ticker.Stop()
	for began := time.Now(); probe.segmentsSent() == before && time.Since(began) < limit; {
		select {
		case <-ticker.C:
		case <-done:
			return
		}
	}
}
