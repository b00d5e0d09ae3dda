package sock

import (
	"fmt"
	"math/bits"
	"net/netip"
	"sync/atomic"
	"time"

	"stampede/batch"
)

// Mode is the present state of a feature that a Switch controls.
type Mode uint8

const (
	ModeOff      Mode = iota // switched off
	ModeOn                   // in use
	ModeFallback             // wanted, but it does not work
)

// String returns the name of m in lower case.
func (m Mode) String() string { return nameOf(int(m), "off", "on", "fallback") }

// State is a Mode and, for ModeFallback, its cause.
type State struct {
	Mode  Mode
	Cause string
}

// String returns the mode, followed by the cause in parentheses if there is
// one.
func (s State) String() string {
	if s.Cause == "" {
		return s.Mode.String()
	}
	return fmt.Sprintf("%v (%s)", s.Mode, s.Cause)
}

// Info contains the settings of a socket that are in effect, and what Open has
// found out about the system.
type Info struct {
	Kind           Kind
	Kernel         string // release of the Linux kernel, or the name of another system
	Local          netip.AddrPort
	Group          netip.AddrPort // zero without multicast
	Multicast      bool
	Interface      string // name of the network interface
	InterfaceIndex int
	Loopback       bool // the interface is the loopback interface
	TTL            int  // time to live of multicast datagrams, in hops
	Peers          int  // number of peers, without this processor

	DatagramBytes int // size of a full datagram without IP and UDP headers
	MaxSegments   int // largest number of datagrams in a train; for batch.SendBatch.MaxSegments
	MaxTrainBytes int // largest size of a train; for batch.SendBatch.MaxBytes

	// Sizes of the kernel's buffers for each UDP socket. They include the
	// kernel's own data, so the kernel reports twice the requested size
	// (socket(7)). Divide the receive buffer by a value of Charge to get the
	// number of datagrams that fit.
	ReceiveBufferBytes, SendBufferBytes int
	Charge                              Charge

	GSO, GRO   State
	Runt       bool // trains of equal datagrams end with a runt; see Config.Runt
	SplitEqual bool // trains whose datagrams all have the same size are sent one by one; see Config.Runt
	Filter     bool // the kernel drops the socket's own datagrams

	Batch     int // largest number of packets in one recvmmsg
	RingSlots int // largest number of packets in one Receive
	SlotBytes int // memory for one packet
	Wait      WaitMode
	Spin      time.Duration // time for which Adaptive polls before it sleeps
	Coalesce  bool          // a blocking receive may pause to collect packets; see Config.Coalesce
	BusyPoll  State         // ModeOn if Wait polls the network card, ModeFallback if only Receive does
	NIC       NIC
}

// Charge is the space that a received packet takes in the kernel's receive
// buffer, in bytes. It is larger than the packet because it includes the
// kernel's own data. It is measured on the loopback interface; the driver of a
// network card may use up to a page of memory for each packet.
type Charge struct {
	Small      int  // charge of a single datagram of one byte
	Datagram   int  // charge of a single full datagram
	Train      int  // charge of a full train; the sum for its datagrams if the kernel does not merge them
	TrainBytes int  // payload bytes of the full train that Train refers to
	Measured   bool // if false, Small and Datagram are calculated
}

// estimate replaces values that were not measured. merged states that trains
// arrive as one packet. If they do not, or if the packets come from the ring
// of a network card, each datagram is charged separately.
func (c *Charge) estimate(datagramBytes int, merged bool) {
	c.Measured = c.Small > 0 && c.Datagram > 0
	if !c.Measured {
		c.Small, c.Datagram = datagramCharge(1), datagramCharge(datagramBytes)
	}
	// Linux 6.18 charges 110 % of a train's bytes on veth, and 101 % on
	// loopback.
	const trainPercent = 110
	count := max(1, min(batch.SafeSegments, batch.MaxTrainBytes/datagramBytes))
	c.TrainBytes = count * datagramBytes
	c.Train = max(c.Train, c.TrainBytes*trainPercent/100)
	if !merged {
		c.Train = max(c.Train, count*c.Datagram)
	}
}

// datagramCharge calculates the charge of a single datagram like the kernel's
// macro SKB_TRUESIZE: struct sk_buff, and a power of two that holds the
// headers, the payload and struct skb_shared_info. For 1400 bytes it is 2304.
func datagramCharge(payload int) int {
	const skb, headroom, sharedInfo = 256, 96, 320
	return skb + 1<<bits.Len(uint(payload+headroom+sharedInfo-1))
}

// NIC describes the network card as its driver reports it (ethtool(8)). The
// fields are zero if the driver does not report them.
type NIC struct {
	RxRing    int           // receive descriptors in use
	RxRingMax int           // largest possible number of receive descriptors
	RxDelay   time.Duration // largest delay of a receive interrupt
	RxFrames  int           // number of packets that cause an interrupt before the delay has passed
}

// Degradation is a feature that does not work.
type Degradation struct {
	What  string // "gso", "gro", "receive buffer", …
	Cause error
}

// String returns the feature and the cause.
func (d Degradation) String() string { return fmt.Sprintf("%s: %v", d.What, d.Cause) }

// Stats contains counters since Open. A packet is a train or a single datagram.
type Stats struct {
	SendCalls     uint64 // calls of sendmmsg that sent something
	SentPackets   uint64 // packets sent, counted once for each destination
	SentDatagrams uint64
	SentBytes     uint64 // bytes sent, without headers
	PartialSends  uint64 // calls of sendmmsg that sent only a part
	SendRetries   uint64 // calls that were interrupted, or that reported the error of an earlier datagram
	SendWaits     uint64 // waits for space in the send buffer
	SendPauses    uint64 // pauses because the device queue was full
	Gathered      uint64 // packets that were copied because they had more than batch.MaxParts parts

	// Datagrams that Send dropped.
	DroppedFull        uint64 // datagrams dropped because the send buffer stayed full
	DroppedNoBuffers   uint64 // datagrams dropped because the device queue stayed full; known only for a Raw or Ring socket
	DroppedTooBig      uint64 // datagrams dropped because they exceeded the interface's MTU
	DroppedUnreachable uint64 // datagrams dropped because the destination has no route, or does not answer ARP or NDP
	NoPeers            uint64 // datagrams to the zero address, dropped because there was neither a group nor a peer

	ReceiveCalls      uint64 // reads of a socket or its ring that received something
	EmptyReceives     uint64 // calls of Receive that received nothing
	ReceivedPackets   uint64
	ReceivedDatagrams uint64
	ReceivedBytes     uint64 // bytes received, without headers
	ReceiveRetries    uint64 // receive calls that were interrupted, lacked kernel memory, or reported the error of a sent datagram
	DroppedTruncated  uint64 // packets larger than SlotBytes
	DroppedControl    uint64 // packets without their segment size, because the control data was truncated
	DroppedDamaged    uint64 // packets with a wrong checksum or, for a Raw or Ring socket, a wrong header
	DroppedOwn        uint64 // the socket's own packets that the kernel did not filter
	Reserve           uint64 // packets received while the arena had no free chunk

	Overruns    uint64 // packets that the kernel dropped because the receive buffer was full
	OwnFiltered uint64 // the socket's own packets that the kernel filtered

	Polls        uint64 // checks without sleeping whether there is something to receive
	Sleeps       uint64 // times that Wait, ReceiveContext or ReceiveBefore slept
	Wakes        uint64 // times that Wake, Close or a context interrupted the sleep of a waiting call
	Degradations uint64
}

// status is what a socket reports about itself. guard.mu protects it, except
// for published.
type status struct {
	info         Info
	published    atomic.Pointer[Info] // a copy of info, for other goroutines
	stats        Stats
	degradations []Degradation
}

// publish makes changes of info visible to other goroutines.
func (s *status) publish() {
	i := s.info
	s.published.Store(&i)
}

// maxDegradations limits the list if Degradations is not called.
const maxDegradations = 64

func (s *status) degrade(what string, cause error) {
	s.stats.Degradations++
	if len(s.degradations) < maxDegradations {
		s.degradations = append(s.degradations, Degradation{what, cause})
	}
}
