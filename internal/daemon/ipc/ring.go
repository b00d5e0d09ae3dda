package ipc

// Offsets in the memory that a program shares with the daemon. Its words have 32 bits, in the host's byte order.
const (
	RequestSizeAt    = 0    // size of the request ring: a power of two, or 0 if there is none
	EventSizeAt      = 4    // size of the event ring: a power of two, or 0 if there is none
	RequestControlAt = 512  // control words of the request ring
	EventControlAt   = 1024 // control words of the event ring
	RingDataAt       = 4096 // data of the request ring, followed by that of the event ring
)

// Offsets of a ring's control words. They are far apart, so that no two share a cache line.
const (
	HeadAt        = 0   // position after the last byte that the writer has written
	LimitAt       = 128 // position up to which the reader lets the writer write
	TailAt        = 132 // position of the next byte that the daemon reads; only in the request ring
	ReaderWaitsAt = 256 // position<<1 | 1 if the reader wants a doorbell when the head is beyond that position, or 0
	WriterWaitsAt = 384 // 1 if the writer wants a doorbell when the limit moves
)

// MinRequestRoom is the least room in a request ring that the daemon has emptied.
const MinRequestRoom = 16 << 10

// FrameBytes is the length of the header that each message of a run has.
const FrameBytes = 8

// The fields in the header of a frame.
const (
	FrameFlagsAt   = 1
	FrameSizeAt    = 2
	FrameSizedAt   = 4 // the size counts the bytes from this offset on
	FrameOriginAt  = 6
	FrameGuarantee = 3 // mask of the guarantee in the flags
)
