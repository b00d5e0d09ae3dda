package sock

import (
	"os"
	"sync/atomic"
	"unsafe"

	"golang.org/x/sys/unix"
)

// frames is the receive ring of a packet socket (PACKET_RX_RING), which is mapped into this
// process and read without a system call. A packet that is longer than a frame, such as a train,
// waits in the socket's buffer, and its frame says so (PACKET_COPY_THRESH). So the order stays.
//
// The ring has version 2. Version 3 hands over a block of frames only when it is full, or after
// a millisecond.
type frames struct {
	memory []byte
	next   int // byte offset of the next frame to read in the memory-mapped receive ring

	matched uint64 // packets that the packet socket's BPF filter had accepted at the last countDrops, including those that found no room
	dropped uint64 // received packets lost because the memory-mapped ring or the socket's buffer had no room
}

const (
	frameBytes    = 2048     // size of one frame of the memory-mapped receive ring; it holds a packet of 1500 bytes with all headers
	blockBytes    = 64 << 10 // size of the blocks, of whole pages, in which the kernel allocates the memory-mapped receive ring
	maxFrameBytes = 64 << 20 // size limit of the whole memory-mapped receive ring, whose memory cannot be swapped
)

// mapFrames gives the packet socket a ring that is about as large as its receive buffer.
func (s *nativeSocket) mapFrames(bufferBytes int) (*frames, error) {
	if err := s.set(s.packet, unix.SOL_PACKET, unix.PACKET_VERSION, unix.TPACKET_V2, "PACKET_VERSION"); err != nil {
		return nil, err
	}
	if err := s.set(s.packet, unix.SOL_PACKET, unix.PACKET_COPY_THRESH, 1, "PACKET_COPY_THRESH"); err != nil {
		return nil, err
	}
	blocks := (min(max(bufferBytes, 1), maxFrameBytes) + blockBytes - 1) / blockBytes
	size := unix.TpacketReq{Block_size: blockBytes, Block_nr: uint32(blocks), Frame_size: frameBytes, Frame_nr: uint32(blocks * blockBytes / frameBytes)}
	if err := unix.SetsockoptTpacketReq(s.packet, unix.SOL_PACKET, unix.PACKET_RX_RING, &size); err != nil {
		return nil, os.NewSyscallError("setsockopt PACKET_RX_RING", err)
	}
	memory, err := unix.Mmap(s.packet, 0, blocks*blockBytes, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	if err != nil {
		return nil, os.NewSyscallError("mmap", err)
	}
	return &frames{memory: memory}, nil
}

// peek returns the header of the frame i places after the next one, and its status.
func (f *frames) peek(i int) (*unix.Tpacket2Hdr, uint32) {
	at := f.next + i*frameBytes
	if at >= len(f.memory) {
		at -= len(f.memory)
	}
	h := (*unix.Tpacket2Hdr)(unsafe.Pointer(&f.memory[at]))
	return h, atomic.LoadUint32(&h.Status)
}

// waiting reports whether there is a frame to read.
func (f *frames) waiting() bool {
	_, status := f.peek(0)
	return status&unix.TP_STATUS_USER != 0
}

// release gives the next n frames back to the kernel.
func (f *frames) release(n int) {
	for range n {
		h, _ := f.peek(0)
		atomic.StoreUint32(&h.Status, unix.TP_STATUS_KERNEL)
		if f.next += frameBytes; f.next == len(f.memory) {
			f.next = 0
		}
	}
}

// buffered returns how many frames from the next one on stand for packets in the socket's
// buffer, at most limit.
func (f *frames) buffered(limit int) (n int) {
	const both = unix.TP_STATUS_USER | unix.TP_STATUS_COPY
	for limit = min(limit, len(f.memory)/frameBytes); n < limit; n++ {
		if _, status := f.peek(n); status&both != both {
			break
		}
	}
	return n
}

// countDrops reads the counters of the packet socket fd, which resets them. SO_RXQ_OVFL has
// no valid value for a socket with a ring.
func (f *frames) countDrops(fd int) {
	var c unix.TpacketStats
	size := uint32(unsafe.Sizeof(c))
	unix.RawSyscall6(unix.SYS_GETSOCKOPT, uintptr(fd), unix.SOL_PACKET, unix.PACKET_STATISTICS,
		uintptr(unsafe.Pointer(&c)), uintptr(unsafe.Pointer(&size)), 0)
	f.matched += uint64(c.Packets)
	f.dropped += uint64(c.Drops)
}
