package sock

import (
	"time"

	"golang.org/x/sys/unix"
)

// The qdisc fq_codel, the default of most distributions, drops packets without an error once all have waited in it for over
// 5 ms, during 100 ms. Each such packet may be a whole train. A send buffer that keeps a fast link busy holds much more than
// 5 ms of a slow one, so a sender without flow control fits the buffer to the link. Linux ends a wait for space when half
// of the buffer is free. So the length of a wait is about the time that the next packet will spend in the queue.
//
// Shorter trains instead would only bring the loss down to that of net.UDPConn.

const (
	targetWait = 3 * time.Millisecond // safely below the target of fq_codel
	// minSendBuffer is the smallest size, as the kernel counts. Half of it holds three datagrams of 1,500 bytes, which
	// take targetWait at 12 Mbit/s.
	minSendBuffer = 16 << 10
)

// fittedSize returns the size for a send buffer after a wait for space, which has left queued bytes in it.
func fittedSize(size, queued int, waited time.Duration) int {
	switch {
	case waited < targetWait:
		return 2 * size
	case queued == 0: // The queue has run empty, so the process may have been late, and not the link slow.
		return size
	}
	return max(size/2, minSendBuffer)
}

// mayShrinkBuffer reports whether the present Send can do with a smaller send buffer. One that does not wait would drop
// more, and without the isolation of absent hosts, these would fill the buffer sooner.
func (v *sendVector) mayShrinkBuffer() bool {
	return v.isPatient() && v.plan.SendBufferBytes == 0 && !v.lacksIsolation
}

// fitBuffer fits the send buffer of the socket fd to the link, after a wait for space.
func (v *sendVector) fitBuffer(fd int, waited time.Duration) {
	if !v.mayShrinkBuffer() {
		return
	}
	if m, err := v.kernel.memInfo(fd); err == nil {
		v.resizeBuffer(fd, fittedSize(int(m[unix.SK_MEMINFO_SNDBUF]), int(m[unix.SK_MEMINFO_WMEM_ALLOC]), waited))
	}
}

// resizeBuffer sets the size of a send buffer, as the kernel counts it, but at most to Info.SendBufferBytes.
func (v *sendVector) resizeBuffer(fd, size int) {
	full := v.status.info.SendBufferBytes
	if size < full || v.isShrunk {
		v.isShrunk = size < full
		v.trySet(fd, unix.SOL_SOCKET, unix.SO_SNDBUF, min(size, full)/2, "SO_SNDBUF") // The kernel doubles it.
	}
}
