// Package core is the inside of an engine.Processor, for drivers that need more than its API.
// They bring their own memory and send queue, take deliveries without a copy, and look into the
// protocol:
//
//   - package evs adds sockets, a clock, a lock around the send queue, and handles;
//   - internal/proof/sim adds clocks that drift, a network with faults, and a checker;
//   - internal/proof/sim/throughput adds what each step costs, to compute throughput.
//
// They run the same code as every user of package engine. One turn of their loop is a pass:
//
//	c := core.New(config, memory, now)
//	e := core.Engine(c).(*engine.Processor)
//
//	e.ReceiveBatch(now, arrivals) // at most ArrivalsPerPass, from the network
//	c.Input = core.Input{Queue: queue, Overruns: overruns, ReleasedDeliveries: released}
//	network.Send(e.StepBatch(now)) // first, since others wait for it
//	for {
//		change, deliveries := c.Next()
//		if change == nil && len(deliveries) == 0 {
//			break
//		}
//		application(change, deliveries)
//	}
//	ended, again := queue.Release(c.Returned(), nil) // datagrams that all members have
//
// The next pass is due at once if again is true or ArrivalsPerPass have arrived. Otherwise it is
// due at e.Deadline(), when something arrives, or when Queue.NoteAppended returns true.
package core

import (
	"strconv"

	"stampede/internal/protocol/member"
	"stampede/internal/protocol/seal"
	"stampede/order"
	"stampede/perf"
	"stampede/wire"
)

// ArrivalsPerPass is the most arrivals that one pass takes in. It bounds how long
// a deadline, or an application on the loop's goroutine, has to wait.
const ArrivalsPerPass = 64

// SpareChunks is the number of chunks that the engine leaves to the network, which receives
// into the same arena. If no more than that are free, arrivals are copied. 32-bit systems have few addresses.
const SpareChunks = 2 * strconv.IntSize

// Config describes a processor and what its driver's network can do.
type Config struct {
	Member member.Config // Limits.Apply computes its sizes

	// Limits of a train of datagrams, as in batch.SendBatch.
	MaxSegments, MaxTrainBytes int

	// KeepAll lets the protocol retain the chunk of any arrival. Otherwise it copies
	// arrivals of less than half a chunk, so that a few bytes do not occupy a whole chunk.
	KeepAll bool

	// Sealer seals all datagrams, and opens those that arrive. Member.Datagram must leave
	// wire.TagBytes for the seal. Its source of random numbers replaces Member.Random.
	// nil = datagrams are in the clear.
	Sealer *seal.Sealer
}

// Core is the state that a driver shares with its engine.Processor. It has the methods of
// member.Machine, of which only package engine may call Receive and Step.
type Core struct {
	*member.Machine
	Config Config // does not change
	Input  Input  // the driver sets it before each step
	Stats  Stats

	// Begun is set if a configuration has begun in the last pass. From then on a network without
	// multicast must send to MemberAddresses. The application may see the event later.
	Begun bool

	refusals refusals
}

// Input is what the driver brings to a step. The numbers count since New.
type Input struct {
	Queue              member.Source
	Overruns           uint64 // arrivals that the kernel had no room for
	ReleasedDeliveries uint64 // deliveries whose memory the application no longer uses
}

// Stats counts what a processor has received and sent.
type Stats struct {
	Verdicts            [wire.NumVerdicts]uint64 // datagrams, by what the validator found
	NotRetained         uint64                   // arrivals whose chunk the protocol must not retain; it copies what it keeps
	DatagramsPerArrival perf.Histogram           // 1, or a train
	DatagramsPerReceive perf.Histogram           // without passes in which nothing arrived
	DatagramsPerTrain   perf.Histogram           // sent
}

// New returns the core of a processor that begins to look for others.
func New(c Config, m *order.Memory, now int64) *Core {
	if c.Sealer != nil {
		c.Member.NoCheck = true // the tag of the seal proves more than a checksum
		c.Member.Random = c.Sealer.Random
	}
	machine := member.New(c.Member, m, now)
	if c.Sealer != nil {
		c.Sealer.Salts, c.Sealer.Received = machine.Salts, machine.Received
	}
	return &Core{Machine: machine, Config: c}
}

// Engine returns the *engine.Processor that runs c. Of its methods, the driver may call
// ReceiveBatch, StepBatch and Deadline. Package engine sets this function, so that its API need not
// name a type of this package.
var Engine func(c *Core) any
