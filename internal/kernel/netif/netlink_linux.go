package netif

import (
	"encoding/binary"
	"os"
	"slices"
	"syscall"

	"golang.org/x/sys/unix"
)

// Request sends a request to the kernel and returns its answers. body has the
// header of the family and the attributes (netlink(7)). fd is the descriptor of a
// netlink socket.
func Request(fd int, kind uint16, flags int, body ...[]byte) (answers []syscall.NetlinkMessage, err error) {
	if err = send(fd, kind, flags, body...); err != nil {
		return nil, err
	}
	var buffer [32 << 10]byte
	for {
		n, _, err := unix.Recvfrom(fd, buffer[:], 0)
		if err == unix.EINTR {
			continue
		}
		if err != nil {
			return nil, err
		}
		messages, err := syscall.ParseNetlinkMessage(slices.Clone(buffer[:n]))
		if err != nil {
			return nil, err
		}
		for _, m := range messages {
			if t := m.Header.Type; t == unix.NLMSG_ERROR || t == unix.NLMSG_DONE {
				if len(m.Data) < 4 {
					return nil, unix.EBADMSG
				}
				if code := int32(binary.NativeEndian.Uint32(m.Data)); code != 0 {
					return nil, syscall.Errno(-code)
				}
				return answers, nil
			}
			answers = append(answers, m)
		}
	}
}

// query is Request on a new socket for rtnetlink(7), in the network namespace of the calling thread.
func query(kind uint16, flags int, body ...[]byte) ([]syscall.NetlinkMessage, error) {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_CLOEXEC, unix.NETLINK_ROUTE)
	if err != nil {
		return nil, os.NewSyscallError("socket AF_NETLINK", err)
	}
	defer unix.Close(fd)
	unix.SetsockoptInt(fd, unix.SOL_NETLINK, unix.NETLINK_GET_STRICT_CHK, 1) // without it, a dump ignores filters
	return Request(fd, kind, flags, body...)
}

// send is Request without reading the answers.
func send(fd int, kind uint16, flags int, body ...[]byte) error {
	all := slices.Concat(body...)
	b := binary.NativeEndian.AppendUint32(nil, uint32(unix.SizeofNlMsghdr+len(all)))
	b = binary.NativeEndian.AppendUint16(b, kind)
	b = binary.NativeEndian.AppendUint16(b, uint16(unix.NLM_F_REQUEST|unix.NLM_F_ACK|flags))
	b = append(b, make([]byte, 8)...) // sequence number and port: there is one request at a time
	return unix.Sendto(fd, append(b, all...), 0, &unix.SockaddrNetlink{Family: unix.AF_NETLINK})
}

// Number returns the value of an attribute with 4 bytes.
func Number(n int) []byte { return binary.NativeEndian.AppendUint32(nil, uint32(n)) }

// Attribute returns a struct nlattr with a value, padded to 4 bytes.
func Attribute(kind uint16, value []byte) []byte {
	b := binary.NativeEndian.AppendUint16(nil, uint16(unix.SizeofNlAttr+len(value)))
	b = append(binary.NativeEndian.AppendUint16(b, kind), value...)
	return append(b, make([]byte, -len(b)&3)...)
}

// Numbers returns the attributes in b whose values are numbers.
func Numbers(b []byte) map[uint16]uint64 {
	values := map[uint16]uint64{}
	each(b, func(kind uint16, v []byte) {
		switch len(v) {
		case 2:
			values[kind] = uint64(binary.NativeEndian.Uint16(v))
		case 4:
			values[kind] = uint64(binary.NativeEndian.Uint32(v))
		case 8:
			values[kind] = binary.NativeEndian.Uint64(v)
		}
	})
	return values
}

// each calls f for each attribute.
func each(attributes []byte, f func(kind uint16, value []byte)) {
	native := binary.NativeEndian
	for b := attributes; len(b) >= unix.SizeofNlAttr; {
		n := int(native.Uint16(b))
		if n < unix.SizeofNlAttr || n > len(b) {
			return
		}
		f(native.Uint16(b[2:])&^(unix.NLA_F_NESTED|unix.NLA_F_NET_BYTEORDER), b[unix.SizeofNlAttr:n])
		b = b[min((n+unix.NLA_ALIGNTO-1)&^(unix.NLA_ALIGNTO-1), len(b)):]
	}
}
