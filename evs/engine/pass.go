// Package engine is a whole processor without clock, goroutine and sockets.
package engine

import (
	"time"

	"stampede/batch"
	"stampede/internal/protocol/core"
	"stampede/order"
	"stampede/wire"
)

// Processor is one participant of a cluster.
type Processor struct {
	core      *core.Core
	validator wire.Validator
	header    wire.Header
	out       batch.SendBatch
	sealed    batch.SendBatch
	session   *order.Session // of the present configuration, nil before the first
	before    uint64         // overruns before it began
}

func init() { core.Engine = func(c *core.Core) any { return newProcessor(c) } }

func newProcessor(c *core.Core) *Processor {
	cfg := &c.Config
	return &Processor{
		core:      c,
		validator: wire.Validator{Cluster: cfg.Member.Cluster, SkipChecksum: cfg.Member.NoCheck},
		out:       batch.SendBatch{MaxBytes: cfg.MaxTrainBytes},
		sealed:    batch.SendBatch{MaxSegments: cfg.MaxSegments, MaxBytes: cfg.MaxTrainBytes},
	}
}

// ReceiveBatch validates the datagrams of arrivals and gives the valid ones to the protocol.
func (p *Processor) ReceiveBatch(now time.Duration, arrivals []batch.Received) {
	total, stats := int64(0), &p.core.Stats
	for i := range arrivals {
		n := p.receive(int64(now), &arrivals[i])
		stats.DatagramsPerArrival.Record(n)
		total += n
	}
	if len(arrivals) > 0 {
		stats.DatagramsPerReceive.Record(total)
	}
}

func (p *Processor) receive(now int64, a *batch.Received) (datagrams int64) {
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
		c.Machine.Receive(now, &p.header, b, a.From, chunk, a.Cast)
	}
	return datagrams
}

// StepBatch lets the protocol act, and returns the datagrams to send.
func (p *Processor) StepBatch(now time.Duration) *batch.SendBatch { return p.step(int64(now)) }

func (p *Processor) step(now int64) *batch.SendBatch {
	c := p.core
	c.Begun = false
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
func (p *Processor) noteConfiguration() {
	if s := p.core.Session(); s != p.session {
		p.session, p.before, p.core.Begun = s, p.core.Input.Overruns, true
	}
}

// Deadline returns when the next step is due.
func (p *Processor) Deadline() time.Duration { return time.Duration(p.core.Deadline()) }
