package packet

import (
	"os"
	"sync/atomic"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Ring is the receive ring of a packet socket (PACKET_RX_RING), which is mapped into this
// process and read without a system call. A packet that is longer than a frame, such as a train,
// waits in the socket's buffer, and its frame says so (PACKET_COPY_THRESH). So the order stays.
//
// The ring has version 2. Version 3 hands over a block of frames only when it is full, or after
// a millisecond.
type Ring struct {
	fd     int
	memory []byte
	next   int // byte offset of the next frame to read in the memory-mapped receive ring

	Matched uint64 // packets that the packet socket's BPF filter had accepted at the last CountDrops, including those that found no room
	Dropped uint64 // received packets lost because the memory-mapped ring or the socket's buffer had no room
}

const (
	FrameBytes    = 2048     // size of one frame of the memory-mapped receive ring; it holds a packet of 1500 bytes with all headers
	blockBytes    = 64 << 10 // size of the blocks, of whole pages, in which the kernel allocates the memory-mapped receive ring
	maxFrameBytes = 64 << 20 // size limit of the whole memory-mapped receive ring, whose memory cannot be swapped
)

// MapRing gives the packet socket fd a ring of about bufferBytes. The socket must have the options
// PACKET_VERSION (2) and PACKET_COPY_THRESH.
func MapRing(fd, bufferBytes int) (*Ring, error) {
	blocks := (min(max(bufferBytes, 1), maxFrameBytes) + blockBytes - 1) / blockBytes
	size := unix.TpacketReq{Block_size: blockBytes, Block_nr: uint32(blocks), Frame_size: FrameBytes, Frame_nr: uint32(blocks * blockBytes / FrameBytes)}
	if err := unix.SetsockoptTpacketReq(fd, unix.SOL_PACKET, unix.PACKET_RX_RING, &size); err != nil {
		return nil, os.NewSyscallError("setsockopt PACKET_RX_RING", err)
	}
	memory, err := unix.Mmap(fd, 0, blocks*blockBytes, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	if err != nil {
		return nil, os.NewSyscallError("mmap", err)
	}
	return &Ring{fd: fd, memory: memory}, nil
}

// Bytes returns the size of the ring.
func (r *Ring) Bytes() int { return len(r.memory) }

// Unmap releases the ring.
func (r *Ring) Unmap() { unix.Munmap(r.memory) }

// peek returns the header of the frame i places after the next one, and its status.
func (r *Ring) peek(i int) (*unix.Tpacket2Hdr, uint32) {
	at := r.next + i*FrameBytes
	if at >= len(r.memory) {
		at -= len(r.memory)
	}
	h := (*unix.Tpacket2Hdr)(unsafe.Pointer(&r.memory[at]))
	return h, atomic.LoadUint32(&h.Status)
}

// Waiting reports whether there is a frame to read.
func (r *Ring) Waiting() bool {
	_, status := r.peek(0)
	return status&unix.TP_STATUS_USER != 0
}

// release gives the next n frames back to the kernel.
func (r *Ring) release(n int) {
	for range n {
		h, _ := r.peek(0)
		atomic.StoreUint32(&h.Status, unix.TP_STATUS_KERNEL)
		if r.next += FrameBytes; r.next == len(r.memory) {
			r.next = 0
		}
	}
}

// buffered returns how many frames from the next one on stand for packets in the socket's
// buffer, at most limit.
func (r *Ring) buffered(limit int) (n int) {
	const both = unix.TP_STATUS_USER | unix.TP_STATUS_COPY
	for limit = min(limit, len(r.memory)/FrameBytes); n < limit; n++ {
		if _, status := r.peek(n); status&both != both {
			break
		}
	}
	return n
}

// CountDrops reads the counters of the packet socket, which resets them. SO_RXQ_OVFL has
// no valid value for a socket with a ring.
func (r *Ring) CountDrops() {
	var c unix.TpacketStats
	size := uint32(unsafe.Sizeof(c))
	unix.RawSyscall6(unix.SYS_GETSOCKOPT, uintptr(r.fd), unix.SOL_PACKET, unix.PACKET_STATISTICS,
		uintptr(unsafe.Pointer(&c)), uintptr(unsafe.Pointer(&size)), 0)
	r.Matched += uint64(c.Packets)
	r.Dropped += uint64(c.Drops)
}

// Receive is recvmmsg for the ring's socket. Each of msgs has two buffers: a Head, and one that holds
// at least a frame. For the packets in the socket's buffer it calls recvmmsg.
func (r *Ring) Receive(msgs []unix.Mmsghdr, recvmmsg func(int, []unix.Mmsghdr) (int, syscall.Errno)) (got int, errno syscall.Errno) {
	losing := false
	for got < len(msgs) && errno == 0 {
		h, status := r.peek(0)
		if status&unix.TP_STATUS_USER == 0 {
			errno = unix.EAGAIN
			break
		}
		losing = losing || status&unix.TP_STATUS_LOSING != 0
		m, n := &msgs[got], 1
		switch {
		case status&unix.TP_STATUS_COPY != 0:
			n, errno = recvmmsg(r.fd, msgs[got:got+r.buffered(len(msgs)-got)])
			got += n
			if errno == unix.EAGAIN { // the kernel has discarded the packet in a call that failed
				r.Dropped++
				n = 1
			}
		case h.Snaplen < h.Len:
			r.Dropped++
		default:
			at := r.next + int(h.Mac)
			packet, to := r.memory[at-atEthernet:at+int(h.Snaplen)], unsafe.Slice(m.Hdr.Iov, 2)
			head := copy(unsafe.Slice(to[0].Base, HeadBytes), packet)
			m.Len = uint32(head + copy(unsafe.Slice(to[1].Base, to[1].Len), packet[head:]))
			m.Hdr.SetControllen(0)
			got++
		}
		r.release(n)
	}
	if losing {
		r.CountDrops()
	}
	if got > 0 {
		return got, 0
	}
	return 0, errno
}
