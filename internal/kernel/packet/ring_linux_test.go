package packet

import (
	"net/netip"
	"testing"

	"golang.org/x/sys/unix"
)

func TestRingReadsLongFramesAndTrustsCheckedOnes(t *testing.T) {
	const frameBytes, datagramBytes, perBlock, mac = 9152, 8972, 7, 76
	r := &Ring{memory: make([]byte, 2*blockBytes), frameBytes: frameBytes, frames: 2 * perBlock}
	var head Head
	slot := make([]byte, blockBytes)
	iovs := [2]unix.Iovec{{Base: &head[0]}, {Base: &slot[0]}}
	iovs[1].SetLen(len(slot))
	for i := range 3 * r.frames {
		at, checked := i%r.frames/perBlock*blockBytes+i%perBlock*frameBytes, i%2 == 0
		sent := NewHead([6]byte{}, [6]byte{}, netip.MustParseAddrPort("10.0.0.1:1"), netip.MustParseAddrPort("10.0.0.2:2"), 1)
		sent.Set(datagramBytes, 0)
		sent[virtioFlags] = 0 // and the checksum is wrong, so that it shows if it is computed
		copy(r.memory[at+mac-atEthernet:], sent[:])
		const length = HeadBytes - atEthernet + datagramBytes
		h, _ := r.frame(at)
		if *h = (unix.Tpacket2Hdr{Status: unix.TP_STATUS_USER, Len: length, Snaplen: length, Mac: mac}); checked {
			h.Status |= unix.TP_STATUS_CSUM_VALID
		}
		msgs := []unix.Mmsghdr{{Hdr: unix.Msghdr{Iov: &iovs[0]}}}
		if n, errno := r.Receive(msgs, nil); n != 1 || r.Waiting() {
			t.Fatalf("frame %d: %d packets, %v", i, n, errno)
		}
		if _, n, _, ok := head.Read(int(msgs[0].Len), slot); ok != checked || ok && n != datagramBytes {
			t.Errorf("frame %d, checked %v: %d bytes, accepted %v", i, checked, n, ok)
		}
	}
}
