package crashnotice

import (
	"encoding/binary"
	"net/netip"
)

// A message is a Notice as it waits in the queue, in a form that the child can read without allocating. The sockets
// are passed as ancillary data (SCM_RIGHTS), in the order of the links. The numbers below are sizes in bytes.
//
//	message:      length of the datagram 4 | datagram | link …
//	link:         interface 4 | TTL 4 | length of the destinations 4 | destination …
//	destination:  IPv6 or IPv4-mapped address 16 | port 2
const (
	destinationBytes = 16 + 2

	maxMessageBytes = 128 << 10
	maxLinks        = 64
)

// encode returns the message for n.
func (n Notice) encode() []byte {
	b := binary.NativeEndian.AppendUint32(nil, uint32(len(n.Datagram)))
	b = append(b, n.Datagram...)
	for _, k := range n.Links {
		b = binary.NativeEndian.AppendUint32(b, uint32(k.Interface))
		b = binary.NativeEndian.AppendUint32(b, uint32(k.TTL))
		b = binary.NativeEndian.AppendUint32(b, uint32(len(k.To)*destinationBytes))
		for _, to := range k.To {
			ip := to.Addr().As16()
			b = binary.NativeEndian.AppendUint16(append(b, ip[:]...), to.Port())
		}
	}
	return b
}

// decoder is the part of a message that was not read yet. Its methods return zero values if too few bytes remain.
type decoder []byte

func (d *decoder) take(n uint32) []byte {
	if uint64(n) > uint64(len(*d)) {
		*d = nil
		return nil
	}
	b := (*d)[:n]
	*d = (*d)[n:]
	return b
}

func (d *decoder) number() uint32 {
	if b := d.take(4); b != nil {
		return binary.NativeEndian.Uint32(b)
	}
	return 0
}

// bytes reads a length, and that many bytes.
func (d *decoder) bytes() []byte { return d.take(d.number()) }

// link reads a link, and returns its destinations still encoded.
func (d *decoder) link() (k Link, destinations decoder) {
	k.Interface = int(d.number())
	k.TTL = int(d.number())
	return k, d.bytes()
}

func (d *decoder) destination() netip.AddrPort {
	b := d.take(destinationBytes)
	if b == nil {
		return netip.AddrPort{}
	}
	return netip.AddrPortFrom(netip.AddrFrom16([16]byte(b)).Unmap(), binary.NativeEndian.Uint16(b[16:]))
}
