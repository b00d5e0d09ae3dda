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
	fd                 int
	memory             []byte
	frameBytes, frames int
	next               int // byte offset of the next frame to read in the memory-mapped receive ring

	Timestamps bool // whether Receive adds the control message of SO_TIMESTAMPNS to what it reads from frames

	Matched uint64 // packets that the packet socket's BPF filter had accepted at the last CountDrops, including those that found no room
	Dropped uint64 // received packets lost because the memory-mapped ring or the socket's buffer had no room
}

const (
	FrameBytes    = 2048     // size of the smallest frame of a ring; it holds a packet of 1500 bytes with all headers
	frameOverhead = 128      // bytes of a frame that precede the datagram, at most
	enoughFrames  = 1024     // number of frames up to which a ring grows for long datagrams
	blockBytes    = 64 << 10 // size of the blocks, of whole pages, in which the kernel allocates the memory-mapped receive ring
	maxFrameBytes = 64 << 20 // size limit of the whole memory-mapped receive ring, whose memory cannot be swapped
)

// MapRing gives the packet socket fd a ring of about bufferBytes, whose frames hold a datagram of
// datagramBytes. The socket must have the options PACKET_VERSION (2) and PACKET_COPY_THRESH.
func MapRing(fd, bufferBytes, datagramBytes int) (*Ring, error) {
	frameBytes := min(max(FrameBytes, (datagramBytes+frameOverhead+63)&^63), blockBytes)
	perBlock := blockBytes / frameBytes
	frames := max(bufferBytes/frameBytes, min(bufferBytes/FrameBytes, enoughFrames), 1)
	blocks := min((frames+perBlock-1)/perBlock, maxFrameBytes/blockBytes)
	size := unix.TpacketReq{Block_size: blockBytes, Block_nr: uint32(blocks), Frame_size: uint32(frameBytes), Frame_nr: uint32(blocks * perBlock)}
	if err := unix.SetsockoptTpacketReq(fd, unix.SOL_PACKET, unix.PACKET_RX_RING, &size); err != nil {
		return nil, os.NewSyscallError("setsockopt PACKET_RX_RING", err)
	}
	memory, err := unix.Mmap(fd, 0, blocks*blockBytes, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	if err != nil {
		return nil, os.NewSyscallError("mmap", err)
	}
	return &Ring{fd: fd, memory: memory, frameBytes: frameBytes, frames: blocks * perBlock}, nil
}

// Size returns the size of the ring in bytes and in frames.
func (r *Ring) Size() (bytes, frames int) { return len(r.memory), r.frames }

// Unmap releases the ring.
func (r *Ring) Unmap() { unix.Munmap(r.memory) }

// frame returns the header of the frame at an offset, and its status.
func (r *Ring) frame(at int) (*unix.Tpacket2Hdr, uint32) {
	h := (*unix.Tpacket2Hdr)(unsafe.Pointer(&r.memory[at]))
	return h, atomic.LoadUint32(&h.Status)
}

// after returns the offset of the frame that follows the one at an offset. No frame crosses the end of a block.
func (r *Ring) after(at int) int {
	end := at - at%blockBytes + blockBytes
	switch at += r.frameBytes; {
	case at+r.frameBytes <= end:
		return at
	case end == len(r.memory):
		return 0
	}
	return end
}

// Waiting reports whether there is a frame to read.
func (r *Ring) Waiting() bool {
	_, status := r.frame(r.next)
	return status&unix.TP_STATUS_USER != 0
}

// release gives the next n frames back to the kernel. read has the packets that were read for them.
func (r *Ring) release(read []unix.Mmsghdr, n int) {
	for i := range n {
		h, status := r.frame(r.next)
		if i < len(read) {
			(*Head)(unsafe.Pointer(read[i].Hdr.Iov.Base)).NoteStatus(status)
		}
		atomic.StoreUint32(&h.Status, unix.TP_STATUS_KERNEL)
		r.next = r.after(r.next)
	}
}

// buffered returns how many frames from the next one on stand for packets in the socket's
// buffer, at most limit.
func (r *Ring) buffered(limit int) (n int) {
	const both = unix.TP_STATUS_USER | unix.TP_STATUS_COPY
	for at := r.next; n < min(limit, r.frames); at, n = r.after(at), n+1 {
		if _, status := r.frame(at); status&both != both {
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

// putTimestamp sets the control messages of a packet that was read from a frame.
func (r *Ring) putTimestamp(m *unix.Msghdr, frame *unix.Tpacket2Hdr) {
	length := unix.CmsgLen(int(unsafe.Sizeof(unix.Timespec{})))
	if !r.Timestamps || int(m.Controllen) < length {
		m.SetControllen(0)
		return
	}
	h := (*unix.Cmsghdr)(unsafe.Pointer(m.Control))
	h.Level, h.Type = unix.SOL_SOCKET, unix.SCM_TIMESTAMPNS
	h.SetLen(length)
	*(*unix.Timespec)(unsafe.Add(unsafe.Pointer(h), unix.CmsgLen(0))) = unix.NsecToTimespec(int64(frame.Sec)*1e9 + int64(frame.Nsec))
	m.SetControllen(length)
}

// Receive is recvmmsg for the ring's socket. Each of msgs has two buffers: a Head, and one that holds
// at least a frame. For the packets in the socket's buffer it calls recvmmsg.
func (r *Ring) Receive(msgs []unix.Mmsghdr, recvmmsg func(int, []unix.Mmsghdr) (int, syscall.Errno)) (got int, errno syscall.Errno) {
	losing := false
	for got < len(msgs) && errno == 0 {
		h, status := r.frame(r.next)
		if status&unix.TP_STATUS_USER == 0 {
			errno = unix.EAGAIN
			break
		}
		losing = losing || status&unix.TP_STATUS_LOSING != 0
		m, first, n := &msgs[got], got, 1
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
			r.putTimestamp(&m.Hdr, h)
			got++
		}
		r.release(msgs[first:got], n)
	}
	if losing {
		r.CountDrops()
	}
	if got > 0 {
		return got, 0
	}
	return 0, errno
}
