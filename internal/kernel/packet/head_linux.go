package packet

import (
	"encoding/binary"
	"net/netip"

	"golang.org/x/sys/unix"

	"stampede/batch"
)

// A packet socket sends a train as one packet, too, if a virtio_net_hdr before the
// frame describes it (PACKET_VNET_HDR; for UDP since Linux 6.2). The head of each
// packet is:
//
//	0              10            24         44       52
//	|virtio_net_hdr |Ethernet     |IPv4      |UDP     |datagrams ...
const (
	atEthernet = 10
	atIPv4     = atEthernet + 14
	atUDP      = atIPv4 + 20

	// HeadBytes is the size of a Head.
	HeadBytes = atUDP + 8

	headersIPv4 = HeadBytes - atIPv4
)

// Head is what comes before the datagrams of a packet.
type Head [HeadBytes]byte

// Fields of struct virtio_net_hdr (linux/virtio_net.h), in the byte order of the
// machine.
const (
	virtioFlags     = 0
	virtioGSOType   = 1
	virtioHeadBytes = 2
	virtioGSOBytes  = 4
	virtioSumFrom   = 6
	virtioSumAt     = 8

	needsChecksum = 1 // flag of virtio_net_hdr: the device, or the kernel, has yet to compute the UDP checksum
	checksumValid = 2 // flag of virtio_net_hdr: the device has verified the UDP checksum
	gsoUDP        = 5 // GSO type in virtio_net_hdr of a packet with several UDP datagrams (VIRTIO_NET_HDR_GSO_UDP_L4)
)

// Before Linux 6.2, a packet socket drops the trains that arrive, and a filter cannot ask whether a packet is one.
// So a single datagram has a mark: its IP identification is its length plus singleMark. The field is free, because
// the datagram must not be fragmented (RFC 6864). If GRO merges such datagrams, the length changes, and the mark is void.
const singleMark = 1 << 15

// GroupMAC returns the Ethernet address of a multicast group (RFC 1112, section 6.4).
func GroupMAC(group netip.Addr) [6]byte {
	a := group.As4()
	return [6]byte{0x01, 0x00, 0x5e, a[1] & 0x7f, a[2], a[3]}
}

// NewHead returns the head of packets from one address to another. Set completes it.
func NewHead(fromMAC, toMAC [6]byte, from, to netip.AddrPort, ttl int) (h Head) {
	native, be := binary.NativeEndian, binary.BigEndian
	h[virtioFlags] = needsChecksum
	native.PutUint16(h[virtioHeadBytes:], HeadBytes-atEthernet)
	native.PutUint16(h[virtioSumFrom:], atUDP-atEthernet)
	native.PutUint16(h[virtioSumAt:], 6)

	source, destination := from.Addr().As4(), to.Addr().As4()
	e := h[atEthernet:]
	copy(e, toMAC[:])
	copy(e[6:], fromMAC[:])
	be.PutUint16(e[12:], unix.ETH_P_IP)

	ip := h[atIPv4:]
	ip[0] = withoutOptions
	be.PutUint16(ip[ipv4Fragment:], dontFragment)
	ip[8], ip[9] = byte(ttl), 17 // UDP
	copy(ip[12:], source[:])
	copy(ip[16:], destination[:])

	be.PutUint16(h[atUDP:], from.Port())
	be.PutUint16(h[atUDP+2:], to.Port())
	return h
}

// SetSource replaces the Ethernet address of the sender.
func (h *Head) SetSource(mac [6]byte) { copy(h[atEthernet+6:], mac[:]) }

// SetTOS sets the byte of the IP header that has the DSCP.
func (h *Head) SetTOS(tos int) { h[atIPv4+1] = byte(tos) }

// Set completes the head of a packet whose datagrams have the given total size. If there are
// several, segmentBytes is the size of each but the last, otherwise 0.
func (h *Head) Set(bytes, segmentBytes int) {
	id := singleMark + headersIPv4 + bytes
	if h[virtioGSOType] = 0; segmentBytes > 0 {
		h[virtioGSOType], id = gsoUDP, 0
	}
	binary.NativeEndian.PutUint16(h[virtioGSOBytes:], uint16(segmentBytes))
	be, ip, udp := binary.BigEndian, h[atIPv4:atUDP], h[atUDP:]
	be.PutUint16(ip[ipv4Length:], uint16(headersIPv4+bytes))
	be.PutUint16(ip[ipv4ID:], uint16(id))
	be.PutUint16(ip[10:], 0)
	be.PutUint16(ip[10:], ^sum16(0, ip))
	be.PutUint16(udp[4:], uint16(8+bytes))
	// The kernel or the card computes the checksum of the datagram. It begins with the
	// sum of the pseudo-header (RFC 768), which it reads from here.
	be.PutUint16(udp[6:], sum16(17+uint32(8+bytes), ip[12:20]))
}

// sum16 adds the 16-bit words of b to first, in ones' complement (RFC 1071).
func sum16(first uint32, b []byte) uint16 {
	sum := uint64(first)
	for ; len(b) >= 8; b = b[8:] {
		words := binary.BigEndian.Uint64(b)
		sum += words>>32 + words&(1<<32-1)
	}
	for i, v := range b {
		sum += uint64(v) << (8 - i%2*8)
	}
	for sum > 0xffff {
		sum = sum>>16 + sum&0xffff
	}
	return uint16(sum)
}

// Read returns the address and port that a packet came from, and the sizes of its
// datagrams together and of each but the last, 0 if there is one. n is the size of the
// packet with its head, slot has the datagrams. ok is false if the packet is damaged.
func (h *Head) Read(n int, slot []byte) (from netip.AddrPort, bytes, segmentBytes int, ok bool) {
	be := binary.BigEndian
	bytes = n - HeadBytes
	udp := int(be.Uint16(h[atUDP+4:])) - 8
	ip := h[atIPv4:atUDP]
	if total := int(be.Uint16(ip[2:])); udp < 0 || headersIPv4+udp > total || total > headersIPv4+bytes || sum16(0, ip) != 0xffff {
		return from, 0, 0, false
	}
	bytes = udp // short frames are padded to 60 bytes
	if h[virtioGSOType] == gsoUDP {
		segmentBytes = int(binary.NativeEndian.Uint16(h[virtioGSOBytes:]))
	}
	sum := be.Uint16(h[atUDP+6:])
	if h[virtioFlags]&(needsChecksum|checksumValid) == 0 && segmentBytes == 0 && sum != 0 {
		pseudo := uint32(sum16(17+uint32(8+udp), h[atIPv4+12:atIPv4+20]))
		if sum16(uint32(sum16(pseudo, h[atUDP:])), slot[:bytes]) != 0xffff {
			return from, 0, 0, false
		}
	}
	source := netip.AddrFrom4([4]byte(ip[ipv4Source:]))
	ok = source.IsGlobalUnicast() || source.IsLinkLocalUnicast() // IP refuses other sources, too
	return netip.AddrPortFrom(source, be.Uint16(h[atUDP:])), bytes, segmentBytes, ok
}

// NoteStatus takes the packet's tp_status. Only that tells if the kernel has verified the checksum with the help
// of a card that sums all bytes (CHECKSUM_COMPLETE).
func (h *Head) NoteStatus(status uint32) {
	if status&unix.TP_STATUS_CSUM_VALID != 0 {
		h[virtioFlags] |= checksumValid
	}
}

// Cast returns to whom a packet was sent.
func (h *Head) Cast() batch.Cast {
	if netip.AddrFrom4([4]byte(h[atIPv4+ipv4Destination:])).IsMulticast() {
		return batch.Multicast
	}
	return batch.Unicast
}

// These are ETH_P_IP and ETH_P_ALL in network byte order.
var (
	IPProtocol   = binary.NativeEndian.Uint16([]byte{unix.ETH_P_IP >> 8, unix.ETH_P_IP & 0xff})
	AllProtocols = binary.NativeEndian.Uint16([]byte{0, unix.ETH_P_ALL})
)
