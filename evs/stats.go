package evs

import (
	"strconv"
	"strings"
	"sync"
	"time"

	"stampede/internal/kernel/netif"
	"stampede/internal/protocol/core"
	"stampede/internal/protocol/member"
	"stampede/order"
	"stampede/perf"
	"stampede/sock"
	"stampede/wire"
)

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

// Stats returns the present numbers. They are a few milliseconds old at most, or, if the
// processor is idle, Protocol.HeartbeatInterval. While a busy program polls, they can be 30 ms old.
func (p *Processor) Stats() Stats {
	infos := p.links.infos()
	p.stats.mu.Lock()
	defer p.stats.mu.Unlock()
	s := &p.stats.counters
	others, present := p.others()
	all := Stats{
		Sequencer: s.Sequencer, Key: p.stats.key, Expected: p.stats.expect.Count, Present: present, Others: others,
		Configurations: s.Member.Configs, Passes: s.Loop.Passes,
		MessagesSent:  s.Queues.Accepted,
		DatagramsSent: s.Sock.SentDatagrams, BytesSent: s.Sock.SentBytes,
		DatagramsReceived: s.Sock.ReceivedDatagrams, BytesReceived: s.Sock.ReceivedBytes,
		DatagramsDropped: s.Sock.Overruns, DatagramsDamaged: s.Sock.DroppedDamaged,
		DatagramsMissing: s.Order.Gaps, DatagramsRepeated: s.Order.Retransmits,
		SendQueueBytes: s.Queues.Bytes, SendQueueFull: s.Queues.Full, Waiting: s.Queues.Waiting,
		UnreceivedMessages: s.Queues.Events, UnreceivedBytes: s.Queues.EventBytes,
	}
	for i := range infos {
		all.Links = append(all.Links, p.linkState(i, infos))
	}
	facts := p.facts
	c := p.links.config.Load()
	if facts.Peers += len(c.PeerNames); c != &p.cfg {
		facts.Peers = len(c.Peers) + len(c.PeerNames)
	}
	h := p.stats.hints
	h.isNew, h.noKey = time.Since(p.start) < settleTime, !p.cfg.sealed() && !p.cfg.Insecure
	all.Advice = all.withLinkAdvice(all.advise(&facts, h))
	return all
}

// Metric is a counter, a present value, or a distribution of measured values.
type Metric struct {
	// Name is in snake_case and begins with the part that it is about: "loop", "queues",
	// "member" (the configurations), "order" (since the present configuration began) or
	// "sock". Names may change between versions.
	Name string
	// Value is the number. If there is a Distribution, it is the number of its values.
	Value uint64
	// Distribution is nil for a plain number.
	Distribution *Distribution
}

// Distribution summarizes measured values: times in ns, or counts. Quantiles are at most
// 1/16 too high.
type Distribution struct {
	Sum, Max       uint64
	P50, P99, P999 uint64 // median, 99th and 99.9th percentile of the measured values

	values *perf.Histogram // histogram behind the quantiles, which Since needs; nil if another package made the Distribution
}

func distributionOf(h *perf.Histogram) *Distribution {
	quantile := func(q float64) uint64 { return uint64(h.Quantile(q)) }
	return &Distribution{Sum: h.Sum(), Max: uint64(h.Max()), P50: quantile(0.5), P99: quantile(0.99), P999: quantile(0.999), values: h}
}

// Since returns the distribution of the values that were measured after before, which is from an earlier call of
// Processor.Metrics. Its quantiles and Max are at most 1/16 too high.
func (d *Distribution) Since(before *Distribution) *Distribution {
	if d.values == nil || before.values == nil {
		return d
	}
	h := d.values.Since(before.values)
	return distributionOf(&h)
}

// Metrics returns all numbers that the processor keeps about itself, always in the same
// order. It is meant for monitoring and diagnosis, and takes some 100 µs.
func (p *Processor) Metrics() []Metric {
	p.stats.mu.Lock()
	all := p.stats.counters
	p.stats.mu.Unlock()
	all.Queues.CardDrops = max(p.cardDrops(), p.droppedBefore) - p.droppedBefore
	var list []Metric
	perf.Walk(&all, func(name string, value uint64) {
		if number, ok := strings.CutPrefix(name, "loop_verdicts_"); ok { // by what the validator found
			if n, err := strconv.Atoi(number); err == nil {
				name = "loop_verdicts_" + wire.Verdict(n).String()
			}
		}
		list = append(list, Metric{Name: name, Value: value})
	}, func(name string, h *perf.Histogram) {
		list = append(list, Metric{name, h.Count(), distributionOf(h)})
	})
	return list
}

// cardDrops returns what the queue of the network card has dropped since it was set up. The
// kernel does not tell the sender of a datagram.
func (p *Processor) cardDrops() uint64 {
	if p.facts.Interface == "" { // Config.Network has none
		return 0
	}
	q, _ := netif.ReadQueue(p.facts.Interface)
	return q.Dropped
}

// counters are what Metrics reports, with these names. Package perf makes the names.
type counters struct {
	Sequencer ProcessorID
	Loop      loopCounters
	Queues    queueCounters
	Member    member.Counters
	Order     order.Counters
	Sock      sock.Stats // counters of the sockets; zero if Config.Network keeps none
}

// loopCounters measure the loop. Times are in ns, between the readings of the clock at the
// beginning of passes: the loop reads it only there.
type loopCounters struct {
	Passes      uint64
	Waits       uint64
	Verdicts    [wire.NumVerdicts]uint64 // number of received datagrams for each result of validation, indexed by wire.Verdict
	NotRetained uint64                   // received packets whose buffer the protocol did not keep, mostly as they were small; it copied what it needed

	DatagramsPerArrival perf.Histogram // datagrams in each received packet: 1, or more if GRO has merged them
	DatagramsPerReceive perf.Histogram // datagrams received in each loop pass, not counting passes that received none
	DatagramsPerTrain   perf.Histogram // datagrams in each train (GSO packet) that the protocol sent; a single datagram counts as a train of 1

	// TurnTime is the time from one pass to the next, including the wait between them.
	TurnTime perf.Histogram
	// PassTime is TurnTime of passes without a wait after them: the time that a pass takes.
	PassTime perf.Histogram
	// Pauses measures how late the loop came back from a wait for a deadline. Some 50 µs
	// are the kernel's timer; if it is more, the loop was not run.
	Pauses perf.Histogram

	// These are the delays of messages, measured from pass to pass. If several messages leave a stage
	// together, only the oldest is recorded.
	SendDelay    perf.Histogram // ns that messages waited in the send queue, sampled for the oldest of each loop pass
	OrderDelay   perf.Histogram // ns from sending a message until its place in the agreed order was known, sampled once per loop pass
	ReceiveDelay perf.Histogram // ns that the oldest event had waited in a handle's receive queue each time the program emptied it
}

// update makes c a copy of the counters of the loop and its core. Histograms are large and only grow, so it
// copies only those that have new values. See publish for the directive.
//
//go:norace
func (c *loopCounters) update(l *loopCounters, e *core.Stats) {
	c.Passes, c.Waits, c.Verdicts, c.NotRetained = l.Passes, l.Waits, e.Verdicts, e.NotRetained
	for _, h := range [...]struct{ to, from *perf.Histogram }{
		{&c.DatagramsPerArrival, &e.DatagramsPerArrival}, {&c.DatagramsPerReceive, &e.DatagramsPerReceive}, {&c.DatagramsPerTrain, &e.DatagramsPerTrain},
		{&c.TurnTime, &l.TurnTime}, {&c.PassTime, &l.PassTime}, {&c.Pauses, &l.Pauses},
		{&c.SendDelay, &l.SendDelay}, {&c.OrderDelay, &l.OrderDelay}, {&c.ReceiveDelay, &l.ReceiveDelay},
	} {
		if h.to.Count() != h.from.Count() {
			*h.to = *h.from
		}
	}
}

// queueCounters are about the send queue, and the event queues of all handles.
type queueCounters struct {
	Accepted   uint64 // messages accepted for sending from all handles; also counts some of the processor's control messages
	Full       uint64 // number of attempts to send that found the send queue full
	Waiting    int    // number of goroutines that wait for room in the send queue, or in Flush
	Backlog    int    // number of datagrams in the send queue
	Bytes      int    // bytes in the send queue: messages before compression, and their headers
	Lent       int    // number of messages of McastZeroCopy whose memory is still in use
	Events     int    // entries in the receive queues of all handles, each an event or a batch of messages
	EventBytes int    // bytes of the messages in the receive queues of all handles
	FullEvents int    // number of handles whose receive queue is full
	LostLogs   uint64 // log records that were dropped because the logger was too slow
	CardDrops  uint64 // packets of all programs that the network interface's send queue has dropped since New
}

// published is the loop's latest copy of its counters.
type published struct {
	mu sync.Mutex
	counters
	key      string // ID of the key that encrypts datagrams; empty without encryption
	expect   Expected
	others   []member.Status
	together []string // LinkState.Warning of each link
	hints
	at int64 // time (ns) at which the status of the other processors was last copied here
}

// These are the times between two copies while the loop is busy, in ns.
const (
	publishInterval = 5_000_000
	othersInterval  = 100_000_000
)

// publishPeriod returns the time between two copies of the counters. It grows with the configuration:
// among 64 members, heartbeats alone keep the loop busy, and the copies would be its largest cost.
func (l *loop) publishPeriod() int64 {
	return min(publishInterval*int64(max(len(l.core.MemberAddresses())/4, 1)), othersInterval)
}

// publishOthers copies what the protocol knows of other processors.
func (p *Processor) publishOthers(now int64) {
	p.stats.mu.Lock()
	p.copyOthers(now)
	p.stats.mu.Unlock()
}

// copyOthers is publishOthers for a caller that holds p.stats.mu.
func (p *Processor) copyOthers(now int64) {
	s, e := &p.stats, p.loop.core
	s.at, s.others, s.refusal, s.duplicate = now, e.Others(now, s.others), e.Refusal(now), e.Duplicate()
}

// publish copies the counters for others to read. The loop calls it. The race detector would need most of its time for these
// copies, which p.stats.mu protects.
//
//go:norace
func (p *Processor) publish(now int64) {
	l := &p.loop
	if l.published != 0 && now-l.published < l.publishPeriod() {
		return
	}
	p.postponeStopTimer()
	queues := p.queues()
	s := &p.stats
	if !s.mu.TryLock() { // somebody copies them: the next pass tries again
		return
	}
	l.published = now
	if now-s.at >= othersInterval {
		p.copyOthers(now)
	}
	s.Queues, s.key = queues, l.key()
	s.Loop.update(&l.counters, &l.core.Stats)
	s.Member = l.core.Counters
	if session := l.core.Session(); session != nil {
		s.Order, s.Sequencer = session.Counters, ProcessorID(session.Sequencer())
	}
	if n, ok := p.net.(interface{ Stats() sock.Stats }); ok {
		s.Sock = n.Stats()
	}
	s.mu.Unlock()
	if n, ok := p.net.(interface{ Degradations() []sock.Degradation }); ok {
		for _, d := range n.Degradations() {
			p.log("degraded", "what", d.What, "cause", d.Cause)
		}
	}
}

func (p *Processor) queues() (q queueCounters) {
	o := p.out
	o.mu.Lock()
	q.Accepted, q.Full, q.Waiting, q.Lent = o.last, o.refused, len(o.waiting)+len(o.flushing), o.lent
	q.Backlog, q.Bytes = o.queue.Backlog(), o.queue.Queued()
	o.mu.Unlock()
	p.mu.Lock()
	for _, h := range p.handles {
		s := h.stats()
		q.Events += s.Queued
		q.EventBytes += s.Bytes
		if h.full.Load() {
			q.FullEvents++
		}
	}
	p.mu.Unlock()
	q.LostLogs = p.logs.Lost()
	return q
}
