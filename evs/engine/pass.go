package engine

import (
	"time"

	"stampede/batch"
	"stampede/internal/protocol/core"
	"stampede/order"
	"stampede/wire"
)

// firstTime is the earliest time of the protocol, in ns. For the protocol, 0 means never.
const firstTime = 1

// pass is the part of a processor that all drivers run: it opens and validates arrivals, lets the
// protocol act, and seals what that sends.
type pass struct {
	core      *core.Core
	time      time.Duration // the latest that the driver has told
	arrived   bool          // since the last step
	validator wire.Validator
	header    wire.Header
	out       batch.SendBatch
	sealed    batch.SendBatch
	session   *order.Session // of the present configuration, nil before the first
	before    uint64         // overruns before it began
}

func newPass(c *core.Core) pass {
	cfg := &c.Config
	return pass{
		core:      c,
		validator: wire.Validator{Cluster: cfg.Member.Cluster, SkipChecksum: cfg.Member.NoCheck},
		out:       batch.SendBatch{MaxBytes: cfg.MaxTrainBytes},
		sealed:    batch.SendBatch{MaxSegments: cfg.MaxSegments, MaxBytes: cfg.MaxTrainBytes},
	}
}

// now returns the time of the protocol.
func (p *pass) now() int64 { return max(int64(p.time), firstTime) }

// advance notes the driver's time, unless it has gone back, and returns that of the protocol.
func (p *pass) advance(t time.Duration) int64 {
	p.time = max(p.time, t)
	return p.now()
}

// receive gives the valid datagrams of arrivals to the protocol.
func (p *pass) receive(t time.Duration, arrivals []batch.Received) {
	now, total, stats := p.advance(t), int64(0), &p.core.Stats
	for i := range arrivals {
		n := p.receiveOne(now, &arrivals[i])
		stats.DatagramsPerArrival.Record(n)
		total += n
	}
	if len(arrivals) > 0 {
		stats.DatagramsPerReceive.Record(total)
		p.arrived = true
	}
}

func (p *pass) receiveOne(now int64, a *batch.Received) (datagrams int64) {
	c, chunk := p.core, a.Chunk
	if !c.Config.KeepAll && (chunk == nil || len(a.Bytes) < batch.ChunkBytes/2 || chunk.ArenaFree() <= core.SpareChunks) {
		chunk = nil
		c.Stats.NotRetained++
	}
	for rest := a.Bytes; len(rest) > 0; datagrams++ {
		var arrived []byte
		arrived, rest = a.Next(rest)
		b, v := arrived, wire.OK
		if c.Config.Sealer != nil {
			b, v = c.Config.Sealer.Open(arrived)
		}
		if v == wire.OK {
			v = p.validator.Check(b, &p.header)
		}
		if v == wire.Short && batch.IsRunt(arrived) {
			continue
		}
		c.Stats.Verdicts[v]++
		if v != wire.OK {
			c.NoteRefused(now, v, arrived, a.From)
			continue
		}
		c.Machine.Receive(now, &p.header, b, p.validator.Join(), a.From, chunk, a.Cast)
	}
	return datagrams
}

// step lets the protocol act, and returns the datagrams to send.
func (p *pass) step(t time.Duration) *batch.SendBatch {
	c, now := p.core, p.advance(t)
	c.Begun, p.arrived = false, false
	p.noteConfiguration() // an arrival may have begun one
	if p.session != nil {
		p.session.ReportOverruns(now, c.Input.Overruns-p.before)
	}
	c.Release(c.Input.ReleasedDeliveries)
	p.out.Reset()
	p.out.MaxSegments = c.Config.MaxSegments
	if c.AvoidsTrains(now) {
		p.out.MaxSegments = 1
	}
	c.Machine.Step(now, c.Input.Queue, &p.out)
	p.noteConfiguration()
	for i := range p.out.Trains {
		c.Stats.DatagramsPerTrain.Record(int64(p.out.Trains[i].Count))
	}
	out := &p.out
	if c.Config.Sealer != nil {
		out = &p.sealed
		out.Reset()
		c.Config.Sealer.Seal(&p.out, out)
	}
	out.Copy(c.Copies())
	return out
}

// noteConfiguration notes if a configuration has begun. Its flow control counts overruns from
// then on: earlier ones do not mean that it sends too much.
func (p *pass) noteConfiguration() {
	if s := p.core.Session(); s != p.session {
		p.session, p.before, p.core.Begun = s, p.core.Input.Overruns, true
	}
}

// deadline returns when the next step is due, but no time that has passed.
func (p *pass) deadline() time.Duration {
	if d := p.core.Deadline(); !p.arrived && d > p.now() {
		return time.Duration(d)
	}
	return p.time
}
