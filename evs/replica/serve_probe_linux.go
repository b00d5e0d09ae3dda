package replica

import (
	"encoding/binary"
	"net"
	"syscall"

	"golang.org/x/sys/unix"
)

// handshakeProbe observes the socket under a TLS connection, without taking bytes from it.
type handshakeProbe struct {
	socket syscall.RawConn // nil unless the connection is plain TCP, because any other type may buffer or change bytes
}

func newHandshakeProbe(conn net.Conn) (p handshakeProbe) {
	if tcp, ok := conn.(*net.TCPConn); ok {
		p.socket, _ = tcp.SyscallConn()
	}
	return p
}

// awaitClientHello waits until the first TLS record or something else has arrived, or the client has left. It reports
// whether the handshake can reply without reading more.
func (p handshakeProbe) awaitClientHello() (complete bool, err error) {
	if p.socket == nil {
		return false, nil
	}
	err = p.socket.Read(func(fd uintptr) bool {
		var head [tlsHeadBytes]byte
		n, _, _ := unix.Recvfrom(int(fd), head[:], unix.MSG_PEEK)
		var needed int
		needed, complete = firstRecord(head[:max(n, 0)])
		arrived, err := unix.IoctlGetInt(int(fd), unix.SIOCINQ)
		return err != nil || arrived >= needed && n >= min(needed, len(head)) || p.clientHasLeft()
	})
	return complete, err
}

// tlsHeadBytes is the length of the headers of a TLS record and of a handshake message in it.
const tlsHeadBytes = 5 + 4

// firstRecord returns how many bytes to wait for on a connection that begins with head, and whether they hold a whole
// handshake message. Package tls judges all else.
func firstRecord(head []byte) (needed int, complete bool) {
	const handshakeRecord, maxRecord = 22, 1 << 14
	if len(head) < tlsHeadBytes {
		return tlsHeadBytes, false
	}
	record := int(binary.BigEndian.Uint16(head[3:]))
	if head[0] != handshakeRecord || record > maxRecord {
		return tlsHeadBytes, false
	}
	message := 4 + int(binary.BigEndian.Uint32(head[5:])&0xffffff)
	return 5 + record, message <= record
}

func (p handshakeProbe) clientHasLeft() bool { return p.info().State > unix.BPF_TCP_SYN_RECV }

// segmentsSent returns the number of sent segments with data.
func (p handshakeProbe) segmentsSent() uint32 { return p.info().Data_segs_out }

// info returns the zero value if the kernel tells nothing.
func (p handshakeProbe) info() (info unix.TCPInfo) {
	if p.socket != nil {
		p.socket.Control(func(fd uintptr) {
			if i, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO); err == nil {
				info = *i
			}
		})
	}
	return info
}
