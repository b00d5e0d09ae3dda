package core

import (
	"net/netip"

	"stampede/batch"
	"stampede/internal/protocol/links"
	"stampede/internal/protocol/member"
	"stampede/wire"
)

// Receive opens and validates arrivals, and gives the valid datagrams to the protocol. It may change
// the bytes of the arrivals, and retain their chunks.
func (c *Core) Receive(now int64, arrivals []batch.Received) {
	total := int64(0)
	for i := range arrivals {
		n := c.receiveOne(now, &arrivals[i])
		c.Stats.DatagramsPerArrival.Record(n)
		total += n
	}
	if len(arrivals) > 0 {
		c.Stats.DatagramsPerReceive.Record(total)
		c.arrived = true
	}
}

func (c *Core) receiveOne(now int64, a *batch.Received) (datagrams int64) {
	chunk := a.Chunk
	if !c.Config.KeepAll && (chunk == nil || len(a.Bytes) < batch.ChunkBytes/2 || chunk.ArenaFree() <= SpareChunks) {
		chunk = nil
		c.Stats.NotRetained++
	}
	for rest := a.Bytes; len(rest) > 0; datagrams++ {
		var arrived []byte
		arrived, rest = a.Next(rest)
		b, v := arrived, wire.OK
		if c.Config.Sealer != nil {
			b, v = c.open(arrived, a.From)
		}
		if v == wire.OK {
			v = c.validator.Check(b, &c.header)
		}
		if v == wire.Short && batch.IsRunt(arrived) {
			continue
		}
		c.Stats.Verdicts[v]++
		if len(c.refusals.sources) > 0 && (v == wire.OK || v == wire.BadConfig) {
			c.clearSuspicions(a.From)
		}
		if v != wire.OK {
			c.noteRefused(now, v, arrived, a.From)
			continue
		}
		if c.header.Kind == wire.KindAck && c.session != nil {
			c.session.NoteArrival(c.arrivalTime(a))
		}
		c.Machine.Receive(now, &c.header, b, c.validator.Join(), links.Place{Link: a.Link, Address: a.From}, chunk, a.Cast)
	}
	return datagrams
}

// arrivalTime returns the time of an arrival on the driver's clock, or 0 if it is unknown.
func (c *Core) arrivalTime(a *batch.Received) int64 {
	if a.Time == 0 {
		return 0
	}
	return a.Time - c.Epoch
}

// open opens a sealed datagram. A copy of an Ack may come from an address that is not confirmed yet.
// The protocol drops it, so it must not make the copy on a confirmed path look like a replay.
func (c *Core) open(b []byte, from netip.AddrPort) ([]byte, wire.Verdict) {
	if t := c.Table(); t.Several() && !t.IsMember(from) {
		return c.Config.Sealer.Peek(b)
	}
	return c.Config.Sealer.Open(b)
}

// Input is what the driver brings to a step. The numbers count since New.
type Input struct {
	Queue              member.Source
	Overruns           uint64 // running total of the packets that the kernel dropped because the receive buffer was full
	ReleasedDeliveries uint64 // running total of the delivered messages whose memory the application no longer uses
}

// Step lets the protocol act, and returns the datagrams to send, which are valid until the next call
// of a method. begun reports whether a configuration has begun since the last Step. From then on, a
// network without multicast must send trains for all to MemberAddresses. The application may see the
// event later. Each train is for the one link that it names.
func (c *Core) Step(now int64, in Input) (out *batch.SendBatch, begun bool) {
	c.arrived = false
	begun = c.noteConfiguration(in.Overruns) // an arrival may have begun one
	if c.session != nil {
		c.session.ReportOverruns(now, in.Overruns-c.earlierOverruns)
	}
	if in.Overruns != c.overruns {
		c.overruns = in.Overruns
		c.Table().Excuse(now)
	}
	c.Release(in.ReleasedDeliveries)
	c.Machine.Step(now, in.Queue, c.beginBatch(now))
	begun = c.noteConfiguration(in.Overruns) || begun
	return c.finishBatch(now), begun
}

// Emit is a Step that only sends what is in the queue; see order.Session.Emit.
func (c *Core) Emit(now int64, q member.Source) (out *batch.SendBatch, stepCanWait bool) {
	out = c.beginBatch(now)
	stepCanWait = c.Session() == c.session && c.Machine.Emit(now, q, out) // Step must report a new configuration first
	return c.finishBatch(now), stepCanWait
}

// CrashNotice returns the datagrams that tell the others that this processor has crashed. Their memory is valid as that of
// Step. A copy can be sent at any later time, for as long as the others accept the present key.
func (c *Core) CrashNotice(now int64) *batch.SendBatch {
	c.AddCrashNotice(c.beginBatch(now))
	return c.sealAndSpread(now)
}

// beginBatch returns the empty batch to which the protocol adds its datagrams.
func (c *Core) beginBatch(now int64) *batch.SendBatch {
	out := &c.out
	out.Reset()
	out.MaxSegments = c.Config.MaxSegments
	if c.AvoidsTrains(now) {
		out.MaxSegments = 1
	}
	return out
}

// finishBatch returns the protocol's datagrams as the network must send them.
func (c *Core) finishBatch(now int64) *batch.SendBatch {
	for i := range c.out.Trains {
		c.Stats.DatagramsPerTrain.Record(int64(c.out.Trains[i].Count))
	}
	return c.sealAndSpread(now)
}

// sealAndSpread is finishBatch without the statistics.
func (c *Core) sealAndSpread(now int64) *batch.SendBatch {
	out := &c.out
	if c.Config.Sealer != nil {
		out = &c.sealed
		out.Reset()
		c.Config.Sealer.Seal(&c.out, out)
	}
	c.Table().Spread(now, out)
	return out
}

// noteConfiguration reports whether a configuration has begun since the last call. Its flow control
// counts overruns from then on: earlier ones do not mean that it sends too much.
func (c *Core) noteConfiguration(overruns uint64) bool {
	s := c.Session()
	if s == c.session {
		return false
	}
	c.session, c.earlierOverruns = s, overruns
	return true
}

// Deadline returns when the next Step is due. A time that has passed means at once.
func (c *Core) Deadline() int64 {
	if c.arrived {
		return 0
	}
	return c.Machine.Deadline()
}
