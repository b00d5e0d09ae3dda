package udpcost

import (
	"context"
	"encoding/binary"
	"errors"
	"net"
	"net/netip"
	"slices"
	"unsafe"

	"golang.org/x/net/ipv4"
	"golang.org/x/sys/unix"

	"stampede/batch"
	"stampede/sock"
)

// Way is a way to send and receive datagrams.
type Way struct {
	Name string // name of the UDP implementation; must not contain spaces
	Open func() (Endpoint, error)
}

// Endpoint is a socket at the loopback interface.
type Endpoint interface {
	Local() netip.AddrPort
	Send(to netip.AddrPort, burst []Datagram) error
	// Receive waits for datagrams, and calls f for each of them.
	Receive(f func([]byte)) error
	Close() error
}

var (
	// Sock is package sock, used as its documentation shows.
	Sock = Way{"sock", func() (Endpoint, error) { return openSock(sock.Auto) }}
	// SockUncoalesced is Sock with Coalesce: Off. Like the other ways, it then never pauses to collect packets.
	SockUncoalesced = Way{"sock-uncoalesced", func() (Endpoint, error) { return openSock(sock.Off) }}
	// Conn is net.UDPConn.
	Conn = Way{"net.UDPConn", func() (Endpoint, error) { return openConn() }}
	// Batches is WriteBatch and ReadBatch of golang.org/x/net/ipv4.
	Batches = Way{"xnet-batches", func() (Endpoint, error) { return openBatches(false) }}
	// Trains is Batches with UDP_SEGMENT and UDP_GRO.
	Trains = Way{"xnet-trains", func() (Endpoint, error) { return openBatches(true) }}
)

const (
	bufferBytes = 4 << 20 // smallest socket receive buffer that any of the compared implementations requests
	slots       = 64      // largest number of packets that one receive call returns
)

var home = netip.MustParseAddrPort("127.0.0.1:0")

type sockEndpoint struct {
	*sock.Socket
	ctx    context.Context // context for the receive calls; cancelable, so that it costs what it does in a real program
	cancel func()
	out    *batch.SendBatch
	in     []batch.Received
}

func openSock(coalesce sock.Switch) (Endpoint, error) {
	// Other ways add no runts, and the checker knows none.
	s, err := sock.Open(sock.Config{Bind: home, Runt: sock.Off, Coalesce: coalesce})
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(context.Background())
	return &sockEndpoint{s, ctx, cancel, s.NewBatch(), make([]batch.Received, slots)}, nil
}

func (e *sockEndpoint) Send(to netip.AddrPort, burst []Datagram) error {
	e.out.Reset()
	for i := range burst {
		e.out.AddParts(to, burst[i].Header, burst[i].Payload)
	}
	return e.Socket.Send(e.out)
}

func (e *sockEndpoint) Receive(f func([]byte)) error {
	n, err := e.ReceiveContext(e.ctx, e.in)
	for _, packet := range e.in[:n] {
		for d := range packet.Datagrams() {
			f(d)
		}
	}
	return err
}

func (e *sockEndpoint) Close() error {
	e.cancel()
	return e.Socket.Close()
}

type connEndpoint struct {
	*net.UDPConn
	buffer []byte
}

func openConn() (*connEndpoint, error) {
	c, err := net.ListenUDP("udp4", net.UDPAddrFromAddrPort(home))
	if err != nil {
		return nil, err
	}
	if err := errors.Join(c.SetReadBuffer(bufferBytes), c.SetWriteBuffer(bufferBytes)); err != nil {
		c.Close()
		return nil, err
	}
	return &connEndpoint{c, make([]byte, 2048)}, nil
}

func (e *connEndpoint) Local() netip.AddrPort { return e.LocalAddr().(*net.UDPAddr).AddrPort() }

func (e *connEndpoint) Send(to netip.AddrPort, burst []Datagram) error {
	for _, d := range burst {
		if _, err := e.WriteToUDPAddrPort(append(append(e.buffer[:0], d.Header...), d.Payload...), to); err != nil {
			return err
		}
	}
	return nil
}

func (e *connEndpoint) Receive(f func([]byte)) error {
	n, _, err := e.ReadFromUDPAddrPort(e.buffer)
	if err == nil {
		f(e.buffer[:n])
	}
	return err
}

type batchEndpoint struct {
	*connEndpoint
	batches  *ipv4.PacketConn
	segments int // largest number of datagrams that are batched into one GSO packet; 1 without GSO
	in, out  []ipv4.Message
	parts    [][]byte
	controls []byte
}

func openBatches(trains bool) (Endpoint, error) {
	c, err := openConn()
	if err != nil {
		return nil, err
	}
	e := &batchEndpoint{connEndpoint: c, batches: ipv4.NewPacketConn(c.UDPConn), segments: 1, in: make([]ipv4.Message, slots)}
	slotBytes, controlBytes := len(c.buffer), 0
	if trains {
		e.segments, slotBytes, controlBytes = batch.SafeSegments, 64<<10, unix.CmsgSpace(4)
		if err := enableGRO(c.UDPConn); err != nil {
			c.Close()
			return nil, err
		}
	}
	for i := range e.in {
		e.in[i] = ipv4.Message{Buffers: [][]byte{make([]byte, slotBytes)}, OOB: make([]byte, controlBytes)}
	}
	return e, nil
}

func enableGRO(c *net.UDPConn) error {
	raw, err := c.SyscallConn()
	if err != nil {
		return err
	}
	var refused error
	err = raw.Control(func(fd uintptr) { refused = unix.SetsockoptInt(int(fd), unix.SOL_UDP, unix.UDP_GRO, 1) })
	return errors.Join(err, refused)
}

func (e *batchEndpoint) Send(to netip.AddrPort, burst []Datagram) error {
	address, space := net.UDPAddrFromAddrPort(to), unix.CmsgSpace(2)
	e.out, e.parts = e.out[:0], slices.Grow(e.parts[:0], 2*len(burst))
	e.controls = slices.Grow(e.controls[:0], space*len(burst))
	for len(burst) > 0 {
		n, first := e.trainLength(burst), len(e.parts)
		for i := range burst[:n] {
			e.parts = append(e.parts, burst[i].Header, burst[i].Payload)
		}
		m := ipv4.Message{Buffers: e.parts[first:], Addr: address}
		if n > 1 {
			m.OOB = e.controls[len(e.out)*space : (len(e.out)+1)*space]
			h := (*unix.Cmsghdr)(unsafe.Pointer(&m.OOB[0]))
			h.Level, h.Type = unix.SOL_UDP, unix.UDP_SEGMENT
			h.SetLen(unix.CmsgLen(2))
			binary.NativeEndian.PutUint16(m.OOB[unix.CmsgLen(0):], uint16(burst[0].Len()))
		}
		e.out, burst = append(e.out, m), burst[n:]
	}
	for rest := e.out; len(rest) > 0; {
		n, err := e.batches.WriteBatch(rest, 0)
		if err != nil {
			return err
		}
		rest = rest[n:]
	}
	return nil
}

// trainLength returns how many datagrams at the start of burst can be one packet.
func (e *batchEndpoint) trainLength(burst []Datagram) int {
	size, n := burst[0].Len(), 1
	most := min(len(burst), e.segments, batch.MaxTrainBytes/size)
	for n < most && burst[n-1].Len() == size && burst[n].Len() <= size {
		n++
	}
	return n
}

func (e *batchEndpoint) Receive(f func([]byte)) error {
	n, err := e.batches.ReadBatch(e.in, 0)
	if err != nil {
		return err
	}
	for i := range e.in[:n] {
		m := &e.in[i]
		rest := m.Buffers[0][:m.N]
		if m.NN > 0 { // only UDP_GRO is switched on
			for size := int(binary.NativeEndian.Uint32(m.OOB[unix.CmsgLen(0):])); len(rest) > size; rest = rest[size:] {
				f(rest[:size])
			}
		}
		f(rest)
	}
	return nil
}
