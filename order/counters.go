package order

import "stampede/perf"

// Counters have a field for each thing that is counted: datagrams, unless the field says otherwise.
// They belong to the goroutine that drives the session. A histogram gets at most one value per
// step.
type Counters struct {
	Sent, SentData, SentStamps, SentAcks, SentNacks uint64
	Received, Acks, Nacks                           uint64

	Duplicates  uint64 // received datagrams that had arrived before, and pieces of such datagrams
	Overrun     uint64 // received datagrams dropped because their sequence number was further ahead than flow control allows
	NoMemory    uint64 // received datagrams dropped for lack of memory
	NoControl   uint64 // times that the sequencer lacked memory for an ordering frame: a stamp, or the hand-off or acceptance of its role
	Strangers   uint64 // received datagrams whose sender is not a member of the configuration
	Own         uint64 // received datagrams that name this processor as their sender
	Invalid     uint64 // received datagrams, frames and messages refused as malformed, unfinished, or contradicting their sender's earlier ones
	Undecodable uint64 // messages dropped because their compressed body was damaged; messages that were compressed together count as one
	Conflicts   uint64 // received datagrams that differed from the stored datagram with the same sender and sequence number

	Gaps        uint64 // datagrams that were found missing, whether they were lost or only late
	Requested   uint64 // datagrams whose retransmission this processor requested; repeated requests count again
	Retransmits uint64 // retransmissions of a datagram by this processor; one that goes to all members counts once
	InPieces    uint64 // datagrams that were retransmitted in small pieces, and that this processor reassembled and stored
	Lingered    uint64 // requested retransmissions that were skipped because the datagram had just been retransmitted
	Unheld      uint64 // datagrams requested of this processor that it does not hold, or not unchanged; a range wholly outside of what it keeps counts as one
	Unasked     uint64 // ranges of datagrams that other members requested, and that were ignored because the queue of requests was full
	OverBudget  uint64 // requested retransmissions that were refused by the rate limit, for one requester or for all together

	Kept       uint64 // received datagrams that were stored, less those discarded later because their sender denied having sent them
	Positions  uint64 // datagrams that have been given their position in the agreed order
	Deliveries uint64 // deliveries to the application, each of one message or of several consecutive ones
	HandOffs   uint64 // times that this processor handed the sequencer's role to another member
	CreditWait uint64 // protocol steps in which flow control left data waiting in the send queue
	SlotWait   uint64 // protocol steps in which data waited because some member might have no room for more of this processor's datagrams
	PoolWait   uint64 // times that a delivery was postponed for lack of reassembly memory

	// WalkLag is the number of datagrams that are held after a step and that the
	// walk has not reached: a datagram before them, or their stamp, is missing.
	WalkLag perf.Histogram
	// StampDelay is how long, in ns, the oldest datagram that a step of the sequencer stamps had waited
	// for its stamp; 0 = it arrived in the same pass. For a datagram behind a gap it counts from the last
	// stamp of its sender. The stamp of an UNORDERED message may wait for Timers.Retry on purpose.
	StampDelay perf.Histogram
	// AckDelay is how long, in ns, the oldest unacknowledged progress waited for an acknowledgement;
	// 0 = it was sent in the same pass.
	// Acknowledgements that a light, steady load delays on purpose are left out.
	AckDelay perf.Histogram
}
