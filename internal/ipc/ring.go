package ipc

// Offsets in the memory that a program shares with the daemon. Its words have 32 bits, in the host's byte order.
const (
	RequestSizeAt    = 0    // offset of the word with the request ring's size in bytes: a power of two, or 0 if there is no such ring
	EventSizeAt      = 4    // offset of the word with the event ring's size in bytes: a power of two, or 0 if there is no such ring
	RequestControlAt = 512  // offset in the shared memory of the request ring's control words
	EventControlAt   = 1024 // offset in the shared memory of the event ring's control words
	RingDataAt       = 4096 // offset in the shared memory of the request ring's data, which the event ring's data follows
)

// Offsets of a ring's control words. They are far apart, so that no two share a cache line.
const (
	HeadAt        = 0   // offset of a ring's control word with the position after the last byte written
	LimitAt       = 128 // offset of a ring's control word with the position up to which the writer may write
	TailAt        = 132 // offset of the request ring's control word with the position of the next byte that the daemon reads
	ReaderWaitsAt = 256 // offset of the word with which a ring's reader requests a wake-up: its position<<1 | 1, or 0 for no request
	WriterWaitsAt = 384 // offset of the word that a ring's writer sets to 1 to request a wake-up when there is more room
)

// MinRequestRoom is the least room in a request ring that the daemon has emptied.
const MinRequestRoom = 16 << 10

// FrameBytes is the length of the header that each message of a run has.
const FrameBytes = 8

// The fields in the header of a frame.
const (
	FrameFlagsAt   = 1
	FrameSizeAt    = 2
	FrameSizedAt   = 4 // offset in a frame from which the frame's size field counts the bytes
	FrameOriginAt  = 6
	FrameGuarantee = 3 // bit mask of the delivery guarantee in a frame's flags
)
