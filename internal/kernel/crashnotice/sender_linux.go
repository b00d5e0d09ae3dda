package crashnotice

import (
	"encoding/binary"
	"net/netip"
	"unsafe"

	"golang.org/x/sys/unix"
)

// sender does the child's work after the parent's death. Its methods allocate nothing, because the parent may have died
// for lack of memory. They ignore errors of single datagrams, because nobody is left to report them to.
type sender struct {
	message []byte
	control []byte
	vector  unix.Iovec
	header  unix.Msghdr
	sockets [maxLinks]int
	ipv4    unix.SockaddrInet4
	ipv6    unix.SockaddrInet6
}

func newSender() *sender {
	s := &sender{message: make([]byte, maxMessageBytes), control: make([]byte, unix.CmsgSpace(4*maxLinks))}
	clear(s.message) // makes the kernel allocate the pages now, and not when memory may be short
	clear(s.control)
	s.vector.Base = &s.message[0]
	s.vector.SetLen(len(s.message))
	s.header = unix.Msghdr{Iov: &s.vector, Iovlen: 1, Control: &s.control[0]}
	return s
}

// sendNotice takes the notice out of a queue, and sends it as often as Repeat would, with the same pauses.
func (s *sender) sendNotice(queue int) error {
	message, sockets, err := s.receive(queue)
	if err != nil {
		return err
	}
	s.sendToAll(message, sockets)
	for range repeats {
		pause := unix.NsecToTimespec(int64(repeatInterval))
		unix.Nanosleep(&pause, nil) // time.Sleep allocates a timer
		s.sendToAll(message, sockets)
	}
	for _, fd := range sockets {
		unix.Close(fd) // sooner than the exit would, because a restart needs the port
	}
	return nil
}

func (s *sender) receive(queue int) (message decoder, sockets []int, err error) {
	s.header.SetControllen(len(s.control))
	size, _, errno := unix.Syscall(unix.SYS_RECVMSG, uintptr(queue), uintptr(unsafe.Pointer(&s.header)), unix.MSG_DONTWAIT)
	if errno != 0 {
		return nil, nil, errno
	}
	if int(s.header.Controllen) < unix.CmsgLen(0) { // no link is open
		return nil, nil, nil
	}
	_, rights, _, err := unix.ParseOneSocketControlMessage(s.control[:s.header.Controllen])
	sockets = s.sockets[:len(rights)/4]
	for i := range sockets {
		sockets[i] = int(binary.NativeEndian.Uint32(rights[4*i:]))
	}
	return s.message[:size], sockets, err
}

func (s *sender) sendToAll(message decoder, sockets []int) {
	datagram := message.bytes()
	for _, fd := range sockets {
		k, destinations := message.link()
		k.Socket = fd
		for len(destinations) > 0 {
			s.send(k, datagram, destinations.destination())
		}
	}
}

func (s *sender) send(k Link, datagram []byte, to netip.AddrPort) {
	ip := to.Addr()
	s.ipv6 = unix.SockaddrInet6{Addr: ip.As16(), Port: int(to.Port()), ZoneId: uint32(k.Interface)}
	var address unix.Sockaddr = &s.ipv6
	level, ttl, loop := unix.IPPROTO_IPV6, unix.IPV6_MULTICAST_HOPS, unix.IPV6_MULTICAST_LOOP
	if ip.Is4() {
		s.ipv4 = unix.SockaddrInet4{Addr: ip.As4(), Port: int(to.Port())}
		address = &s.ipv4
		level, ttl, loop = unix.IPPROTO_IP, unix.IP_MULTICAST_TTL, unix.IP_MULTICAST_LOOP
	}
	if ip.IsMulticast() { // the parent has changed these options from batch to batch
		unix.SetsockoptInt(k.Socket, level, ttl, k.TTL)
		unix.SetsockoptInt(k.Socket, level, loop, 1)
	}
	unix.Sendto(k.Socket, datagram, unix.MSG_DONTWAIT, address)
}
