package capture

import (
	"fmt"
	"io"
	"math"
	"net/netip"
	"slices"
	"time"

	"github.com/gopacket/gopacket"
	"github.com/gopacket/gopacket/layers"
	"github.com/gopacket/gopacket/pcapgo"
)

// Writer writes a pcap file in which each datagram is an IP packet of its own, without a link layer or a tunnel.
type Writer struct {
	file   *pcapgo.Writer
	packet gopacket.SerializeBuffer
}

// noAddress stands for the sender and the receiver of a datagram whose input had no addresses.
var noAddress = netip.AddrPortFrom(netip.IPv4Unspecified(), 5500)

// Sizes of headers in bytes.
const udpBytes, ip4Bytes, ip6Bytes = 8, 20, 40

// NewWriter writes the header of the file.
func NewWriter(w io.Writer) (*Writer, error) {
	file := pcapgo.NewWriterNanos(w)
	return &Writer{file, gopacket.NewSerializeBuffer()}, file.WriteFileHeader(ip6Bytes+math.MaxUint16, layers.LinkTypeRaw)
}

// Write appends d. If d was cut off, so is its packet.
func (w *Writer) Write(d Datagram) error {
	if d.Time.IsZero() {
		d.Time = time.Unix(0, 0) // Package pcapgo would take the present time.
	}
	if !d.From.IsValid() || !d.To.IsValid() {
		d.From = noAddress
		d.To = noAddress
	}
	const hops = 64
	var ip interface {
		gopacket.NetworkLayer
		gopacket.SerializableLayer
	}
	limit := math.MaxUint16 - udpBytes
	if from, to := d.From.Addr(), d.To.Addr(); from.Is4() {
		ip = &layers.IPv4{Version: 4, TTL: hops, Protocol: layers.IPProtocolUDP, SrcIP: from.AsSlice(), DstIP: to.AsSlice()}
		limit -= ip4Bytes
	} else {
		ip = &layers.IPv6{Version: 6, HopLimit: hops, NextHeader: layers.IPProtocolUDP, SrcIP: from.AsSlice(), DstIP: to.AsSlice()}
	}
	if len(d.Bytes) > limit {
		return fmt.Errorf("a datagram of %d bytes does not fit into a UDP packet", len(d.Bytes))
	}
	udp := &layers.UDP{SrcPort: layers.UDPPort(d.From.Port()), DstPort: layers.UDPPort(d.To.Port())}
	if err := udp.SetNetworkLayerForChecksum(ip); err != nil {
		return err
	}
	missing := min(d.Missing, limit-len(d.Bytes))
	payload := gopacket.Payload(slices.Concat(d.Bytes, make([]byte, missing)))
	if err := gopacket.SerializeLayers(w.packet, gopacket.SerializeOptions{FixLengths: true, ComputeChecksums: true}, ip, udp, payload); err != nil {
		return err
	}
	b := w.packet.Bytes()
	recorded := len(b) - missing
	return w.file.WritePacket(gopacket.CaptureInfo{Timestamp: d.Time, CaptureLength: recorded, Length: len(b)}, b[:recorded])
}
