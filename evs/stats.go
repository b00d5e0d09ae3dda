package evs

// Stats are the numbers of a processor that an application may want to watch. Counters
// begin with New, unless they say otherwise. Metrics has many more.
type Stats struct {
	// Sequencer is the member that decides on the order of messages; 0 before the first
	// configuration.
	Sequencer ProcessorID
	// Key is the ID of the key that encrypts datagrams, as stampede keygen prints it. It is empty
	// if datagrams are not encrypted.
	Key string
	// Expected is the number of processors that the cluster should have (Config.Expect), or
	// 0. Present is how many of them are there, this one included. If Expected is 0, Present
	// counts all members.
	Expected, Present int
	// Others are the other processors that are present, expected, or were heard in the last
	// seconds, ascending by ID.
	Others []OtherProcessor
	// Links has the state of each link of this processor.
	Links []LinkState
	// Advice is what to do if expected processors are missing, if this processor is alone and that
	// was not expected, or if multicast or a link fails. It is empty if there is nothing to do.
	Advice string
	// Configurations counts the regular configurations that this processor was in.
	Configurations uint64
	// Passes counts the turns of the processor's loop. It grows at least once a second
	// unless the processor hangs.
	Passes uint64

	MessagesSent       uint64 // messages accepted for sending from all handles; also counts some of the processor's control messages
	DatagramsSent      uint64
	BytesSent          uint64 // bytes of the datagrams that this processor has sent, without IP and UDP headers
	DatagramsReceived  uint64
	BytesReceived      uint64
	DatagramsDropped   uint64 // packets dropped because the kernel's receive buffer was full; a GRO packet of many datagrams counts once
	DatagramsDamaged   uint64 // received packets dropped for a wrong checksum or, with SocketRaw or SocketRing, a wrong header
	DatagramsMissing   uint64 // datagrams found missing in the present configuration, whether they were lost or only late
	DatagramsRepeated  uint64 // datagrams retransmitted for other members in the present configuration
	SendQueueBytes     int    // bytes that wait in the send queue: messages before compression, plus message and datagram headers
	SendQueueFull      uint64 // number of attempts to send that found the send queue full
	Waiting            int    // number of goroutines that are blocked in McastJoined, Flush and the like
	UnreceivedMessages int    // entries in the receive queues of all handles, each an event or a batch of messages
	UnreceivedBytes    int    // bytes of the messages in the receive queues of all handles
}
