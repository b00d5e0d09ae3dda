package evs_test

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"log/slog"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"stampede/batch"
	"stampede/evs"
	"stampede/evs/evstest"
	"stampede/sock"
	"stampede/wire"
)

// costlyHost is a processor in simulated time whose work takes time, and its load.
type costlyHost struct {
	sendTime, receiveTime time.Duration // for each datagram
	serveTime             time.Duration // for each call of the function of Serve
	leavesInTurn          bool          // whether each train leaves when its time has passed, and not all at the start of a send
	merges                bool          // whether arrivals are merged, as by GRO
	buffer                int           // datagrams that the receive buffer holds; 0 = as in evstest
	distance              time.Duration // one-way delay to the other hosts; 0 = as in evstest

	// The host sends burst messages of size bytes at each interval, or floods if there is no interval. A size of 0 sends nothing.
	size, burst int
	interval    time.Duration

	done atomic.Bool // whether the measurement has ended

	// These are the results.
	net        *costlyNetwork
	latencies  []time.Duration // of the host's own messages, in ascending order
	messages   int             // number of deliveries
	serveCalls int
	stats      evs.Stats
}

func (h *costlyHost) medianLatency() time.Duration { return h.latencies[len(h.latencies)/2] }

// runCostly runs the loads of some hosts for a time, and fills in their results. configure may be nil.
func runCostly(t *testing.T, length time.Duration, configure func(*evs.Config), hosts ...*costlyHost) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		ctx, stop := context.WithCancel(t.Context())
		var all sync.WaitGroup
		var processors []*evs.Processor
		var handles []*evs.Handle
		for i, h := range hosts {
			conf := c.Config(evs.ProcessorID(i + 1))
			h.net = &costlyNetwork{Network: conf.Network, host: h, minAckAge: math.MaxInt64}
			conf.Network = h.net
			conf.Expect.Count = len(hosts)
			conf.StartTogether = true
			conf.Logger = slog.New(slog.DiscardHandler)
			if configure != nil {
				configure(&conf)
			}
			p, err := evs.New(conf)
			must(t, err)
			defer p.Close()
			handle, err := p.Handle(evs.HandleOptions{WhenFull: evs.OverflowBlock})
			must(t, err)
			must(t, handle.Join(ctx, testGroup))
			processors = append(processors, p)
			handles = append(handles, handle)
			all.Go(func() {
				if err := p.Start(ctx); err != nil {
					t.Error(err)
				}
			})
		}
		all.Wait()
		time.Sleep(300 * time.Millisecond)
		for i, from := range hosts {
			for k, to := range hosts {
				if delay := max(from.distance, to.distance); i != k && delay > 0 {
					c.DisturbLink(evs.ProcessorID(i+1), evs.ProcessorID(k+1), evstest.Faults{Delay: delay})
				}
			}
		}
		began := time.Now()
		for i, h := range hosts {
			all.Go(func() { h.serve(ctx, handles[i], byte(i), began) })
			all.Go(func() { h.send(ctx, handles[i], byte(i), began) })
		}
		time.Sleep(length)
		for i, h := range hosts {
			h.stats = processors[i].Stats()
			h.done.Store(true)
		}
		time.Sleep(10 * time.Millisecond) // Serve ends under a lock, which stops simulated time if its function sleeps.
		stop()
		all.Wait()
	})
	for i, h := range hosts {
		if h.stats.Present != len(hosts) || h.messages == 0 || h.size > 0 && len(h.latencies) == 0 {
			t.Fatalf("host %d sees %d members, and has delivered %d messages, %d of its own", i+1, h.stats.Present, h.messages, len(h.latencies))
		}
		slices.Sort(h.latencies)
	}
}

// send sends the host's load. A message begins with its sender's index and the time since began.
func (h *costlyHost) send(ctx context.Context, handle *evs.Handle, index byte, began time.Time) {
	b := make([]byte, h.size)
	for n := 0; h.size > 0 && !h.done.Load(); n++ {
		time.Sleep(time.Duration(n/max(h.burst, 1))*h.interval - time.Since(began))
		b[0] = index
		binary.LittleEndian.PutUint64(b[1:], uint64(time.Since(began)))
		if handle.McastJoined(ctx, evs.Agreed, b) != nil {
			return
		}
	}
}

func (h *costlyHost) serve(ctx context.Context, handle *evs.Handle, index byte, began time.Time) {
	handle.Serve(ctx, func(events []evs.Event) error {
		if h.done.Load() {
			return nil
		}
		for i := range events {
			e := &events[i]
			if e.Kind != evs.Deliver {
				continue
			}
			h.messages++
			if e.Payload[0] == index {
				h.latencies = append(h.latencies, time.Since(began)-time.Duration(binary.LittleEndian.Uint64(e.Payload[1:])))
			}
		}
		h.serveCalls++
		time.Sleep(h.serveTime)
		return nil
	})
}

// costlyNetwork is the network of a costlyHost.
type costlyNetwork struct {
	evs.Network
	host       *costlyHost
	scratch    [4096]batch.Received
	queue      []batch.Received
	receivedAt int64 // time (ns) at which the last Receive began

	longestQueue      int
	sent, inLongSends int // datagrams, and those of them that left in a Send of more than a millisecond

	// The age of an Ack is the time from the one that it carries to receivedAt. The two clocks differ by a constant.
	minAckAge, maxAckAge int64
}

func (n *costlyNetwork) Simulated() {}

func (n *costlyNetwork) Info() sock.Info {
	i := n.Network.Info()
	i.ReceiveBufferBytes = cmp.Or(n.host.buffer*i.Charge.Datagram, i.ReceiveBufferBytes)
	return i
}

func (n *costlyNetwork) Send(b *batch.SendBatch) error {
	datagrams := 0
	for i := range b.Trains {
		train := &b.Trains[i]
		datagrams += train.Count
		n.noteAck(b.Datagram(train, train.Count-1, nil)[0])
	}
	took := time.Duration(datagrams) * n.host.sendTime
	n.sent += datagrams
	if took > time.Millisecond {
		n.inLongSends += datagrams
	}
	if n.host.leavesInTurn {
		return n.sendInTurn(b)
	}
	err := n.Network.Send(b)
	time.Sleep(took)
	return err
}

func (n *costlyNetwork) sendInTurn(b *batch.SendBatch) error {
	for i := range b.Trains {
		time.Sleep(time.Duration(b.Trains[i].Count) * n.host.sendTime)
		one := *b
		one.Trains = b.Trains[i : i+1]
		if err := n.Network.Send(&one); err != nil {
			return err
		}
	}
	return nil
}

// noteAck notes the age of a datagram if it is an Ack.
func (n *costlyNetwork) noteAck(datagram []byte) {
	var h wire.Header
	if wire.ReadHeader(datagram, &h) == wire.OK && h.Kind == wire.KindAck {
		age := n.receivedAt - wire.AckSent(datagram)
		n.minAckAge = min(n.minAckAge, age)
		n.maxAckAge = max(n.maxAckAge, age)
	}
}

func (n *costlyNetwork) Receive(dst []batch.Received) (int, error) {
	n.receivedAt = time.Now().UnixNano()
	count, err := n.Network.Receive(n.scratch[:])
	for _, a := range n.scratch[:count] {
		if !n.merge(a) && len(n.queue) < cmp.Or(n.host.buffer, math.MaxInt) {
			n.queue = append(n.queue, batch.Received{Bytes: bytes.Clone(a.Bytes), From: a.From, Cast: a.Cast, Time: a.Time})
		}
	}
	n.longestQueue = max(n.longestQueue, len(n.queue))
	count = copy(dst, n.queue)
	n.queue = slices.Delete(n.queue, 0, count)
	datagrams := 0
	for _, a := range dst[:count] {
		datagrams += len(a.Bytes) / cmp.Or(a.SegmentBytes, len(a.Bytes))
	}
	time.Sleep(time.Duration(datagrams) * n.host.receiveTime)
	return count, err
}

// merge appends a long datagram to the last packet of the queue, and reports whether that was possible.
func (n *costlyNetwork) merge(a batch.Received) bool {
	if !n.host.merges || len(n.queue) == 0 || len(a.Bytes) < 1000 {
		return false
	}
	last := &n.queue[len(n.queue)-1]
	alike := cmp.Or(last.SegmentBytes, len(last.Bytes)) == len(a.Bytes) && last.From == a.From && last.Cast == a.Cast
	if !alike || len(last.Bytes)+len(a.Bytes) > batch.MaxTrainBytes {
		return false
	}
	last.Bytes = append(last.Bytes, a.Bytes...)
	last.SegmentBytes = len(a.Bytes)
	return true
}

func (n *costlyNetwork) Wait(d time.Duration) error {
	if len(n.queue) > 0 {
		d = 0
	}
	return n.Network.Wait(d)
}
