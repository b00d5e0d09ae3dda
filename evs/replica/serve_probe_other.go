//go:build !linux

package replica

import "net"

// handshakeProbe sees nothing on this system, so a turn lasts for blindTurn at most.
type handshakeProbe struct{}

func newHandshakeProbe(net.Conn) handshakeProbe { return handshakeProbe{} }

func (handshakeProbe) awaitClientHello() (complete bool, err error) { return false, nil }
func (handshakeProbe) clientHasLeft() bool                          { return false }
func (handshakeProbe) segmentsSent() uint32                         { return 0 }
