package worker

import (
	"context"
	"errors"
	"hash/fnv"
	"math"
	"net/netip"
	"runtime"
	"slices"
	"sync/atomic"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"stampede/batch"
	"stampede/evs"
	"stampede/internal/protocol/core"
	"stampede/sock"
)

// rawHost is one host of the engines raw and roundtrip, which move bytes between hosts as
// fast as package sock can without loss. This is the most that an ordered transport over the
// same sockets can reach. Nothing is ordered, kept, copied out or delivered.
//
// Every sender packs some messages once, as Stampede packs them, and sends these datagrams
// again and again in trains, each with a new header. The header has the datagram's number.
// From it the receiver knows how long the datagram must be and how many messages are complete
// with it. So the work is done per datagram, not per message.
//
//	sender                          every other host
//	data n, n+1, …  ───────────▶    counts without gaps, checks length and CRC
//	                ◀───────────    ack: how much it has, every quarter of a window
//	ask             ───────────▶    when no ack has come for a while, or at the end
//	                ◀───────────    ack: how much it has, with the number of the ask
//
// A sender never has more under way than fits the receivers' buffers in the kernel, so
// nothing should be lost. If the answer to an ask shows a loss, the sender goes back to the
// lost datagram, and counts what it repeats.
//
// With a rate, every host acknowledges messages in the pass that receives them: the latency of own
// messages is the round trip to the slowest host. With the engine roundtrip only one message of each sender is
// under way, so that none waits for another.
type rawHost struct {
	*Assignment
	net      evs.Network
	runID    uint64 // identifier of the run, sent in every datagram; datagrams with another one are ignored
	checksum bool   // whether a CRC-32C is written into every datagram, and checked on arrival
	pingPong bool   // whether a message is sent only after the previous one was acknowledged
	window   uint64 // limit on the data datagrams that are sent and not yet acknowledged by all hosts
	train    uint64 // number of datagrams in a full train, which the kernel sends as one packet (GSO)
	ring     *ring
	burst    batch.SendBatch
	replies  []batch.Datagram // buffers for acks and for requests of acks, indexed by the receiver's host number; 0 = to all

	t        *Schedule
	sent     uint64   // number of data datagrams that this host has sent, without retransmissions
	acked    []uint64 // number of this host's data datagrams that each host has acknowledged, indexed by host number - 1
	ackedAll uint64   // number of this host's data datagrams that all other hosts have acknowledged
	progress int64    // time in ns at which the timeout for acks was last restarted; 0 makes the timeout expire at once
	slots    []slot   // send times of this host's timed messages that some host has not acknowledged yet, oldest first
	messages uint64   // number of messages that this host has sent; counted only with a fixed rate or in ping-pong mode
	begun    int64    // time in ns at which the latest message was sent; only in ping-pong mode without a rate
	over     bool     // whether this host has finished sending new datagrams

	lastAsk  int64  // serial number of the latest request for acks; an ack with another number causes no retransmission
	askedFor uint64 // number of data datagrams that had been sent when acks were last requested
	repair   uint64 // sequence number of the next datagram to retransmit; 0 = no retransmission is in progress
	repairs  uint64 // number of datagrams that this host has retransmitted

	sources       []source // state of each sending host as this host sees it, indexed by host number - 1
	check         *check   // record of the data datagrams of all senders, which are checked in place of messages
	own, everyone *hdrhistogram.Histogram
	got           atomic.Uint64 // number of messages received without a gap, plus this host's messages that all others have acknowledged
	all           atomic.Bool   // whether this host has finished sending, and all others have acknowledged everything
}

// slot is a message that is timed.
type slot struct {
	number uint64 // sequence number of the last datagram of the timed message
	at     int64
}

// source is a sender, as another host sees it.
type source struct {
	address netip.AddrPort
	acked   uint64 // number of datagrams that the latest ack to this sender acknowledged
	prompt  bool   // whether the sender has requested an immediate ack that has not been sent yet
	ask     int64  // serial number of the sender's latest request for acks, which each ack repeats
}

// newRawHost prepares the host's datagrams. The network remains the caller's.
func newRawHost(a *Assignment, n evs.Network) (*rawHost, error) {
	s, info := &a.Plan, n.Info()
	run := fnv.New64()
	run.Write([]byte(a.Cluster))
	h := &rawHost{
		Assignment: a, net: n, runID: run.Sum64(), checksum: s.Protocol.Checksum != evs.SwitchOff, pingPong: s.Subject == PingPong,
		window: windowOf(&info, s), train: uint64(max(1, min(info.MaxSegments, info.MaxTrainBytes/info.DatagramBytes))),
		burst: batch.SendBatch{MaxSegments: info.MaxSegments, MaxBytes: info.MaxTrainBytes},
		acked: make([]uint64, s.Hosts), sources: make([]source, s.Senders), check: newCheck(s.Size, s.Senders, 1, evs.Unordered),
		own: NewHistogram(), everyone: NewHistogram(),
	}
	for range s.Hosts + 1 {
		h.replies = append(h.replies, batch.Datagram{Bytes: make([]byte, headerBytes)})
	}
	messages := 0
	switch {
	case h.pingPong:
		messages = 1
	case s.Rate > 0: // as many as Stampede's sender sends at a time
		messages = max(1, int(math.Ceil(s.Rate*burst/1e9)))
	}
	var err error
	h.ring, err = newRing(NewPayload(s.Size, s.Filler), info.DatagramBytes, messages)
	if err == nil && s.Rate > 0 && !h.pingPong {
		h.ring.repeat(max(1, min(slotsPerPass, ringBytes/int(h.ring.len())/info.DatagramBytes)))
	}
	return h, err
}

// windowBytes is the most that a sender has under way. Longer windows do not fit the
// caches, shorter ones make shorter trains. From 256 KiB to 4 MiB the difference was small.
const windowBytes = 1 << 20

// windowOf returns the number of datagrams that each sender may have under way. All
// senders together fill at most three quarters of a receiver's buffer, even if each datagram
// arrives alone.
func windowOf(i *sock.Info, s *Plan) uint64 {
	senders := s.Senders // that a host receives from
	if s.Senders == s.Hosts {
		senders--
	}
	room := i.ReceiveBufferBytes / 4 * 3 / max(1, i.Charge.Datagram) / max(1, senders)
	return uint64(min(max(2, room), windowBytes/i.DatagramBytes))
}

func (h *rawHost) Delivered() uint64 { return h.got.Load() }
func (h *rawHost) Complete() bool    { return h.all.Load() }

func (h *rawHost) Run(ctx context.Context, t *Schedule) error {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	defer context.AfterFunc(ctx, h.net.Wake)()
	h.t, h.over = t, !h.sends()
	arrivals := make([]batch.Received, core.ArrivalsPerPass)
	for ctx.Err() == nil {
		busy, err := h.pass(arrivals)
		if err == nil && !busy {
			err = h.net.Wait(h.rest())
		}
		if err != nil {
			return err
		}
	}
	return ctx.Err()
}

// slotsPerPass is how many slots a late sender can send in one pass.
const slotsPerPass = 64

// trainsPerPass is the most that one pass sends.
const trainsPerPass = 4

// pass receives what waits, and sends once. busy means that there may be more to do at once.
func (h *rawHost) pass(arrivals []batch.Received) (busy bool, err error) {
	h.burst.Reset()
	n, err := h.drain(arrivals)
	if err != nil {
		return false, err
	}
	h.advance()
	for i := range h.sources {
		if h.sources[i].prompt || h.has(i)-h.sources[i].acked >= max(1, h.window/4) {
			h.acknowledge(i)
		}
	}
	at := Now()
	h.send(at)
	h.ask(at)
	if len(h.burst.Trains) > 0 {
		busy = true
		if err := h.net.Send(&h.burst); err != nil {
			return false, err
		}
	}
	h.publish()
	return busy || n > 0, nil
}

// drain takes what has arrived, up to the windows of all senders, and returns the number of arrivals. Without GSO, one
// receive holds a small part of a window. Acknowledging only that would make the senders' bursts as small.
func (h *rawHost) drain(arrivals []batch.Received) (total int, err error) {
	for {
		n, err := h.net.Receive(arrivals)
		if err != nil {
			return total, err
		}
		for i := range arrivals[:n] {
			h.take(&arrivals[i])
		}
		total += n
		if n < len(arrivals) || total >= int(h.window)*len(h.sources) {
			return total, nil
		}
	}
}

// ackTimeout is the time for which a sender waits for acks before it requests them.
const ackTimeout = 20 * time.Millisecond

// rest returns how long the host may sleep.
func (h *rawHost) rest() time.Duration {
	at := Now()
	next := at + int64(time.Second)
	if h.ackedAll < h.sent {
		next = min(next, h.progress+int64(ackTimeout))
	}
	for _, t := range []int64{h.t.Start, h.t.End, h.t.slot(h.messages)} {
		if !h.over && t > at { // later, acks wake the host
			next = min(next, t)
		}
	}
	return time.Duration(max(0, next-at))
}

// publish updates the results of delivered and complete.
func (h *rawHost) publish() {
	n := h.ring.through(h.ackedAll)
	for i := range h.sources {
		n += h.ring.through(h.has(i))
	}
	h.got.Store(n)
	h.all.Store(h.over && h.ackedAll == h.sent)
}

func (h *rawHost) Report() Client {
	c := Client{
		Sent: h.ring.through(h.sent), Delivered: h.Delivered(), Order: Digest{Damaged: h.check.damaged},
		Own: BarsOf(h.own), All: BarsOf(h.everyone),
	}
	for i := range h.sources {
		n := h.has(i)
		if i == h.Host-1 {
			n = h.ackedAll
		}
		c.Order.Senders = append(c.Order.Senders, Seen{Distinct: h.ring.through(n), Chain: h.check.ledgers[i].chain})
	}
	return c
}

// has returns how many datagrams of a source, from 0, came without a gap.
func (h *rawHost) has(source int) uint64 { return h.check.ledgers[source].next - 1 }

// acknowledge tells a source how many of its datagrams came without a gap. Every ack has the number of the last ask.
func (h *rawHost) acknowledge(source int) {
	s := &h.sources[source]
	s.acked, s.prompt = h.has(source), false
	h.reply(source+1, s.address, header{kind: kindAck, number: s.acked, slot: s.ask})
}

// reply sends a datagram without frames to host, or to all if host is 0.
func (h *rawHost) reply(host int, to netip.AddrPort, hd header) {
	d := &h.replies[host]
	h.put(&hd, d)
	h.burst.Add(to, d)
}

func (h *rawHost) put(hd *header, d *batch.Datagram) {
	hd.from, hd.run = uint16(h.Host), h.runID
	hd.put(d.Bytes, h.checksum)
}

// send adds to the burst what may be sent now: datagrams to repeat, or new ones.
func (h *rawHost) send(at int64) {
	switch {
	case h.repair > 0:
		h.resend()
	case h.over || at < h.t.Start:
	case h.pingPong && h.ackedAll < h.sent && h.sent%h.ring.len() == 0: // not all have answered
	case h.pingPong || h.t.Interval > 0:
		h.sendMessage(at)
	case at >= h.t.End:
		// The round of the ring is finished, so that no message is sent in part.
		last := (max(h.sent, 1) + h.ring.len() - 1) / h.ring.len() * h.ring.len()
		if h.flood(last); h.sent == last {
			h.finish()
		}
	default:
		h.flood(h.sent + h.window)
	}
}

// finish ends sending. An ask follows at once, which brings the last acks.
func (h *rawHost) finish() {
	h.over = true
	h.progress = 0
}

// add adds data datagram n to the burst.
func (h *rawHost) add(n uint64, flags uint8, slot int64) {
	d := h.ring.at(n)
	h.put(&header{kind: kindData, flags: flags, number: n, slot: slot}, d)
	h.burst.Add(netip.AddrPort{}, d)
}

// extend adds the next new datagram.
func (h *rawHost) extend(flags uint8, slot int64) {
	if h.ackedAll == h.sent {
		h.progress = Now()
	}
	h.sent++
	h.add(h.sent, flags, slot)
	h.note(h.Host-1, h.sent)
}

// note adds datagram n of a source to the hash on which all hosts must agree.
func (h *rawHost) note(source int, n uint64) {
	h.check.hash(&h.check.ledgers[source], uint64(len(h.ring.at(n).Bytes)), n, 0)
}

// flood sends what the window and a pass allow, up to datagram last, in whole trains if
// possible. A pass is shorter than a ring, so no datagram of the ring is in a burst twice.
func (h *rawHost) flood(last uint64) {
	n := min(min(last, h.ackedAll+h.window)-h.sent, trainsPerPass*h.train)
	if h.sent+n < last && h.window >= trainsPerPass*h.train {
		n -= n % h.train // the rest when the next acks open the window
	}
	for range n {
		h.extend(0, 0)
	}
}

// sendMessage sends the messages of the next slot if that has come, or the rest of them, as far as the
// window allows. Their last datagram asks for an ack.
func (h *rawHost) sendMessage(at int64) {
	due := h.t.slot(h.messages)
	if h.t.Interval == 0 { // without a rate, a message is due when the previous one is acknowledged
		if h.sent%h.ring.len() == 0 {
			h.begun = max(due, at)
		}
		due = h.begun
	}
	if h.t.over(due, at) && h.sentEnough() && h.sent%h.ring.slot == 0 {
		h.finish()
		return
	}
	if at < due {
		return
	}
	for i := uint64(0); h.sent < h.ackedAll+h.window && i < min(trainsPerPass*h.train, h.ring.len()); i++ {
		if (h.sent+1)%h.ring.slot != 0 {
			h.extend(0, 0)
			continue
		}
		h.slots = append(h.slots, slot{h.sent + 1, due})
		h.extend(flagPrompt, due)
		h.messages += h.ring.slotMessages()
		if due = h.t.slot(h.messages); h.pingPong || due > at || due >= h.t.End {
			break
		}
	}
}

// sentEnough reports whether the host has sent enough messages to stop when its schedule ends. It must send at least one,
// even if it begins after the end. A run without a rate measures only latency, so there it must also have timed a message.
func (h *rawHost) sentEnough() bool {
	return h.messages > 0 && (h.t.Interval > 0 || h.own.TotalCount() > 0)
}

// ask requests acks from all other hosts if the timeout has expired. The request follows all data that was sent.
func (h *rawHost) ask(at int64) {
	if h.ackedAll >= h.sent || h.repair > 0 || at-h.progress < int64(ackTimeout) {
		return
	}
	h.progress, h.askedFor = at, h.sent
	h.lastAsk++
	h.reply(0, netip.AddrPort{}, header{kind: kindAsk, slot: h.lastAsk})
}

// resend retransmits the next few of the datagrams from the first lost one on.
func (h *rawHost) resend() {
	h.repair = max(h.repair, h.ackedAll+1)
	for most := min(trainsPerPass*h.train, h.ring.len()); h.repair <= h.askedFor && most > 0; most-- {
		at := int64(0)
		if n := slices.IndexFunc(h.slots, func(s slot) bool { return s.number == h.repair }); n >= 0 {
			at = h.slots[n].at
		}
		h.add(h.repair, 0, at)
		h.repair++
		h.repairs++
	}
	if h.repair > h.askedFor {
		h.repair = 0
		h.progress = 0 // ask at once whether that was enough
	}
}

// take handles the datagrams of an arrival.
func (h *rawHost) take(a *batch.Received) {
	var hd header
	for rest := a.Bytes; len(rest) > 0; {
		var b []byte
		b, rest = a.Next(rest)
		if batch.IsRunt(b) {
			continue
		}
		sound := hd.read(b, h.checksum)
		source := int(hd.from) - 1
		switch {
		case !sound:
			h.check.damaged++
		case hd.run != h.runID || source < 0 || source >= h.Plan.Hosts || source == h.Host-1:
			// not of this run
		case hd.kind == kindAck:
			h.takeAck(&hd)
		case source >= len(h.sources) || hd.kind > kindAsk:
			h.check.damaged++
		case hd.kind == kindAsk:
			h.sources[source].address, h.sources[source].ask = a.From, hd.slot
			h.acknowledge(source)
		default:
			h.sources[source].address = a.From
			h.takeData(&hd, len(b))
		}
	}
}

func (h *rawHost) takeData(hd *header, length int) {
	if hd.number == 0 || length != len(h.ring.at(hd.number).Bytes) {
		h.check.damaged++
		return
	}
	source := int(hd.from) - 1
	if h.check.ledgers[source].see(hd.number) {
		h.note(source, hd.number)
		h.record(hd.slot, false)
	}
	if hd.flags&flagPrompt != 0 {
		h.sources[source].prompt = true // one ack for all that this pass has received
	}
}

// takeAck notes how many datagrams of this host another one has. If it has answered the last
// ask, what it lacks of askedFor is lost.
func (h *rawHost) takeAck(hd *header) {
	if hd.number > h.sent {
		return
	}
	h.acked[hd.from-1] = max(h.acked[hd.from-1], hd.number)
	if hd.slot == h.lastAsk && hd.number < h.askedFor {
		h.repair = hd.number + 1
		h.lastAsk++ // acks that are on their way are older than the repair
	}
}

// advance updates ackedAll, and records the latency of the messages that all others have now acknowledged.
func (h *rawHost) advance() {
	h.acked[h.Host-1] = h.sent
	all := slices.Min(h.acked)
	if all == h.ackedAll {
		return
	}
	h.ackedAll, h.progress = all, Now()
	for len(h.slots) > 0 && h.slots[0].number <= all {
		h.record(h.slots[0].at, true)
		h.slots = h.slots[1:]
	}
}

// record notes the latency of the messages of a slot, if they are timed.
func (h *rawHost) record(slot int64, own bool) {
	if slot < max(1, h.t.Warm) || slot >= h.t.End && h.t.Interval > 0 {
		return
	}
	// The only error is a value beyond the limits.
	ns := min(max(1, Now()-slot), MaxLatency)
	h.everyone.RecordValues(ns, int64(h.ring.slotMessages()))
	if own {
		h.own.RecordValues(ns, int64(h.ring.slotMessages()))
	}
}

// openRaw opens the socket that a processor would have, without the processor.
func openRaw(a *Assignment) (*System, error) {
	if a.Plan.Echo {
		return openBareEcho(a)
	}
	c := configOf(a)
	if a.Plan.Subject == PingPong && c.Socket.Wait == evs.WaitAdaptive {
		c.Socket.Wait = evs.WaitBlock // the baseline for latency blocks, unless it is told to spin
	}
	socket, err := evs.Listen(c)
	if err != nil {
		return nil, err
	}
	h, err := newRawHost(a, socket)
	if err != nil {
		return nil, errors.Join(err, socket.Close())
	}
	return &System{Clients: []Runner{h}, Close: socket.Close, State: func() *State {
		s := socketState(a, socket.Info(), socket.Stats())
		s.Retransmits = h.repairs
		return s
	}}, nil
}
