package packet

import (
	"net/netip"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"
)

// TestIPProtocol: sll_protocol is in network byte order, packet(7).
func TestIPProtocol(t *testing.T) {
	a := unix.RawSockaddrLinklayer{Protocol: IPProtocol}
	if b := (*[2]byte)(unsafe.Pointer(&a.Protocol)); *b != [2]byte{0x08, 0x00} {
		t.Errorf("% x", *b)
	}
}

func FuzzFrameHead(f *testing.F) {
	h := NewHead([6]byte{}, [6]byte{}, netip.MustParseAddrPort("10.0.0.1:1"), netip.MustParseAddrPort("10.0.0.2:2"), 1)
	h.Set(3, 0)
	f.Add(append(h[:], 1, 2, 3))
	f.Fuzz(func(t *testing.T, packet []byte) {
		var h Head
		data := packet[copy(h[:], packet):]
		if _, n, _, ok := h.Read(len(packet), data); ok && (n < 0 || n > len(data)) {
			t.Errorf("%d bytes of %d", n, len(data))
		}
	})
}
