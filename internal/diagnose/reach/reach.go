// Package reach finds out which hosts hear which others, and how. It runs on several hosts
// at the same time, on the ports of the cluster, with the datagrams of package probe. Where a
// processor uses these ports, its socket takes part as a Guest.
//
// A few times a second every host sends probes: to the multicast address, and to each host
// that it has heard of. There are short ones, full datagrams, trains of datagrams, and
// datagrams of several lengths. Short ones are answered at once, which gives the round trip
// time. Every host counts what it hears of each other host and reports that to all, so each
// learns what arrives between any two hosts.
//
// Datagrams may come from an attacker. What is not valid is counted and dropped; the others
// use memory for at most MaxHosts hosts, and get a bounded number of answers, none longer
// than the question.
package reach

import (
	"cmp"
	"context"
	"hash/fnv"
	"math"
	"math/rand/v2"
	"net/netip"
	"slices"
	"time"

	"stampede/batch"
	"stampede/internal/diagnose/probe"
	"stampede/perf"
	"stampede/sock"
	"stampede/wire"
)

const (
	// MaxHosts is the number of other hosts that are counted.
	MaxHosts = 64

	// trainCount is small enough for the trains of several hosts to fit together into a
	// default receive buffer of 212,992 bytes.
	trainCount = 16
	// interval is the time between two rounds of probes. A random part of jitter is added,
	// so that the hosts do not all send at the same moment.
	interval, jitter = 80 * time.Millisecond, 40 * time.Millisecond
	// enough is the number of probes of each way that must have arrived for Config.Expect.
	enough = 3
	// linger is the time for which a host continues for the others when it knows enough.
	linger = time.Second
	// maxEchoes is the number of answers in one round.
	maxEchoes = 4 * MaxHosts
)

// Network is the network to test. *sock.Socket is one.
type Network interface {
	Send(b *batch.SendBatch) error
	Receive(dst []batch.Received) (int, error)
	Wait(d time.Duration) error
	Info() sock.Info
	Stats() sock.Stats
}

// Config says what to test.
type Config struct {
	Network Network
	Cluster uint64           // hash of the cluster's name, from ClusterNumber; hosts with another value are ignored
	Name    string           // name of this host as the others show it, at most 63 bytes
	Peers   []netip.AddrPort // addresses to contact by unicast, besides those of the hosts that are heard
	For     time.Duration
	// Expect ends the test early, when so many other hosts are known and probes arrive
	// between any two of them. 0 means never.
	Expect int
	// OldCluster is the number of the cluster in the old form of the datagrams, which release 0.20.0 uses on shifted ports.
	// That release takes no other form there, so a host that hears the old one sends it from then on. 0 = ignore it.
	OldCluster uint64
}

// Counters count datagrams.
type Counters struct {
	Probes, Echoes, Reports  uint64 // numbers of probes, echoes and reports that were received and accepted
	Own                      uint64 // number of datagrams that this host received from itself
	Foreign, Damaged, Absurd uint64 // numbers of datagrams of another protocol, with a wrong checksum, and with invalid fields
	Processors               uint64 // number of ordinary protocol datagrams received from this cluster's running processors
	Clusters                 uint64 // number of test datagrams that were dropped because they belong to another cluster
	Misdirected              uint64 // number of datagrams addressed to another host id, such as that of an earlier test at this host's address
	Strangers                uint64 // number of datagrams that were dropped because MaxHosts other hosts were already known
	Moved                    uint64 // number of datagrams dropped because a known host sent them from another address
	Unanswered               uint64 // number of datagrams left unanswered because the limit of answers in a round was reached
	Answered                 uint64 // number of datagrams addressed to this host's id, which shows that their senders hear it
}

// run is the state of this host on one link.
type run struct {
	Config
	link     uint8         // index of the tested link among this host's networks, from 0
	linked   linkedNetwork // the socket's view of this host's several networks; nil if the host has only one
	strays   []Stray
	info     sock.Info
	id       uint64
	now      int64 // current time, in ns since the test or the processor's socket was started
	hosts    map[uint64]*peer
	order    []*peer         // the other hosts, in the order in which they were first heard
	numbers  [numWays]uint32 // sequence number of the latest multicast probe sent, indexed by the way of sending
	round    int
	echoes   int // number of answers that were due in the current round of probes, counted to limit them
	burst    batch.SendBatch
	message  message
	counters Counters
	sendsOld bool             // whether the old form of the datagrams was heard; see Config.OldCluster
	guest    bool             // whether this host is a running processor that only takes part in other hosts' tests
	mute     []netip.AddrPort // addresses of running processors that were overheard; Result.Mute lists those that took no part in the test
}

// peer is another host.
type peer struct {
	id      uint64
	name    string
	address netip.AddrPort
	heard   entry            // counts of the probes that this host has received from the peer
	hears   map[uint64]entry // counts of the probes that the peer reports to have received, by the sending host's id
	reports bool             // whether a report from the peer has arrived
	answers bool             // whether the peer has echoed a random challenge, and so receives at its address; only running processors send one
	proof   int64            // random challenge sent in a probe; its echo proves that the peer receives at its address
	guest   bool
	numbers [ladder + 1]uint32 // sequence number of the latest unicast probe sent to the peer, indexed by the way of sending
	tallies [numWays]probe.Tally
	trip    [numWays]perf.Histogram

	latest     [numWays]probe.Header // header of the latest probe received from the peer, indexed by the way of sending
	duplicates uint64                // number of extra copies of the peer's probes that arrived
}

// count adds a probe to the tally of its way.
func (h *peer) count(way Way, m *probe.Header) {
	t := &h.tallies[way]
	before := t.Duplicates
	t.Add(m.Number)
	// A guest numbers its probes from 1 again after a pause, so a known number does not prove a duplicate.
	if t.Duplicates > before && (!h.guest || *m == h.latest[way]) {
		h.duplicates++
	}
	h.heard.Ways[way], h.latest[way] = t.Count, *m
}

// Run tests the network for the time c.For and returns what was heard on each open link. It returns
// an error when ctx is done or the network fails.
func Run(ctx context.Context, c Config) ([]*Result, error) {
	t, start := newTest(c, rand.Uint64(), false), time.Now()
	next, end := int64(0), int64(c.For)
	for ctx.Err() == nil {
		now := int64(time.Since(start)) + 1
		more, err := t.receive(now)
		if err != nil {
			return nil, err
		}
		if now >= end {
			return t.results(), t.each(now, (*run).sendReports)
		}
		if now >= next {
			next = now + int64(interval) + rand.Int64N(int64(jitter))
			if err := t.each(now, (*run).probe); err != nil {
				return nil, err
			}
			if !slices.ContainsFunc(t.runs, func(r *run) bool { return !r.satisfied() }) {
				end = min(end, now+int64(linger))
			}
		}
		if !more {
			if err := c.Network.Wait(time.Duration(min(next, end) - now)); err != nil {
				return nil, err
			}
		}
	}
	return nil, context.Cause(ctx)
}

func newRun(c Config, id uint64, link int, info sock.Info) *run {
	r := &run{Config: c, link: uint8(link), info: info, id: max(id, 1), hosts: map[uint64]*peer{}}
	r.burst.MaxSegments, r.burst.MaxBytes = r.info.MaxSegments, r.info.MaxTrainBytes
	return r
}

// send sends datagrams to an address; the zero address is the multicast address. Several datagrams of
// one length become a train.
func (r *run) send(to netip.AddrPort, datagrams ...[]byte) error {
	r.burst.Reset()
	for _, b := range datagrams {
		r.burst.Add(to, &batch.Datagram{Bytes: b})
	}
	for i := range r.burst.Trains {
		r.burst.Trains[i].Link = r.link
	}
	return r.Network.Send(&r.burst)
}

// probe sends one round of probes and reports.
func (r *run) probe() error {
	r.round++
	r.echoes = 0
	known := r.known()
	if r.info.Multicast && (len(known) > 0 || !r.guest) {
		if err := r.sendProbes(netip.AddrPort{}, 0, Multicast, r.numbers[Multicast:]); err != nil {
			return err
		}
	}
	for _, h := range known {
		if err := r.sendProbes(h.address, h.id, Unicast, h.numbers[Unicast:]); err != nil {
			return err
		}
		lengths := r.lengths()
		if err := r.send(h.address, r.newProbe(ladder, h.id, &h.numbers[ladder], lengths[r.round%len(lengths)])); err != nil {
			return err
		}
	}
	return r.sendReports()
}

// sendProbes sends a short probe, a full one, and in every other round a train. These are
// the ways first, first+1 and first+2.
func (r *run) sendProbes(to netip.AddrPort, id uint64, first Way, numbers []uint32) error {
	full := r.info.DatagramBytes
	if err := r.send(to, r.newProbe(first, id, &numbers[0], 0)); err != nil {
		return err
	}
	if err := r.send(to, r.newProbe(first+1, id, &numbers[1], full)); err != nil || r.round%2 == 0 {
		return err
	}
	var train [][]byte
	for range min(trainCount, r.info.MaxSegments, r.info.MaxTrainBytes/full) - 1 {
		train = append(train, r.newProbe(first+2, id, &numbers[2], full))
	}
	return r.send(to, append(train, r.newProbe(first+2, id, &numbers[2], probe.HeaderBytes))...) // trains usually end with a shorter one
}

func (r *run) newProbe(w Way, to uint64, number *uint32, length int) []byte {
	*number++
	m := message{Kind: probe.Probe, Way: uint8(w), Old: r.sendsOld, Cluster: r.clusterIn(r.sendsOld), Sender: r.id, Guest: r.guest, To: to, Sent: r.now, Number: *number, name: r.Name}
	return m.encode(length)
}

// commonMTUs are the MTUs of jumbo frames, Ethernet, PPPoE and several kinds of tunnels,
// and the least ones of IPv6 and IPv4.
var commonMTUs = []int{9000, 4000, 1500, 1492, 1450, 1420, 1400, 1280, 576}

// lengths returns the lengths of datagrams that fit into the common MTUs and are shorter
// than a full datagram.
func (r *run) lengths() (all []int) {
	for _, mtu := range commonMTUs {
		if n := mtu - OverheadBytes(r.info.Local); n < r.info.DatagramBytes {
			all = append(all, n)
		}
	}
	if all == nil {
		all = []int{r.info.DatagramBytes}
	}
	return all
}

// OverheadBytes returns the bytes that IP and UDP add to a datagram.
func OverheadBytes(a netip.AddrPort) int {
	if a.Addr().Is6() {
		return 40 + 8
	}
	return 20 + 8
}

// sendReports reports what was heard to the multicast address, to all hosts that were heard, and to all
// peers. A host that has heard nothing reports that, and so becomes known.
func (r *run) sendReports() error {
	var to []netip.AddrPort
	known := r.known()
	if r.info.Multicast && (len(known) > 0 || !r.guest) {
		to = append(to, netip.AddrPort{})
	}
	for _, h := range known {
		to = append(to, h.address)
	}
	for _, a := range r.Peers {
		if a != r.info.Local && !slices.Contains(to, a) {
			to = append(to, a)
		}
	}
	room := max((r.info.DatagramBytes-probe.HeaderBytes-maxName)/entryBytes, 1) // entries in a datagram
	for from := 0; from == 0 || from < len(r.order); from += room {
		m := message{Kind: probe.Report, Old: r.sendsOld, Cluster: r.clusterIn(r.sendsOld), Sender: r.id, Guest: r.guest, name: r.Name}
		for _, h := range r.order[from:min(from+room, len(r.order))] {
			h.heard.ID = h.id
			m.entries = append(m.entries, h.heard)
		}
		b := m.encode(0)
		for _, a := range to {
			if err := r.send(a, b); err != nil {
				return err
			}
		}
	}
	return nil
}

// take handles a datagram or a train of them. It returns errors of the network only.
func (r *run) take(a *batch.Received) error {
	datagrams := 0
	var last *peer
	for rest := a.Bytes; len(rest) > 0; datagrams++ {
		var b []byte
		b, rest = a.Next(rest)
		if batch.IsRunt(b) {
			continue
		}
		h, err := r.takeOne(b, a)
		if err != nil {
			return err
		}
		last = h
	}
	if last != nil && datagrams > 1 && last.heard.Whole < math.MaxUint16 {
		last.heard.Whole++
	}
	return nil
}

// takeOne handles a datagram and returns its sender, or nil if it was dropped.
func (r *run) takeOne(b []byte, a *batch.Received) (*peer, error) {
	m, c := &r.message, &r.counters
	dropped := (*uint64)(nil)
	switch m.decode(b) {
	case probe.Foreign:
		if dropped = &c.Foreign; r.isProcessor(b) {
			dropped = &c.Processors
			r.noteMute(a.From)
		}
	case probe.Damaged:
		dropped = &c.Damaged
	case probe.Absurd:
		dropped = &c.Absurd
	case probe.Valid:
		switch {
		case m.Old && r.OldCluster == 0:
			dropped = &c.Foreign
		case m.Cluster != r.clusterIn(m.Old):
			dropped = &c.Clusters
		case m.Sender == r.id:
			dropped = &c.Own
		case m.To != 0 && m.To != r.id:
			dropped = &c.Misdirected
		}
	}
	if dropped != nil {
		*dropped++
		return nil, nil
	}
	h := r.peer(m, a)
	if h == nil {
		return nil, nil
	}
	r.sendsOld = r.sendsOld || m.Old
	if m.Kind == probe.Echo && m.Sent == h.proof {
		h.answers = true
	}
	if m.To == r.id && (h.answers || !r.guest) {
		c.Answered++
	}
	switch m.Kind {
	case probe.Probe:
		c.Probes++
		return h, r.takeProbe(h, m, len(b))
	case probe.Echo:
		c.Echoes++
		if trip := r.now - m.Sent; m.Sent > 0 && trip >= 0 && Way(m.Way) < ladder {
			h.trip[m.Way].Record(trip)
		}
	case probe.Report:
		if r.guest && !h.answers && r.mayAnswer() { // else only probes show that this host is here
			if err := r.ask(h); err != nil {
				return nil, err
			}
		}
		c.Reports++
		h.reports = true
		for _, e := range m.entries {
			if _, known := h.hears[e.ID]; known || len(h.hears) <= MaxHosts {
				h.hears[e.ID] = e
			}
		}
	}
	return h, nil
}

// clusterIn returns the number of the cluster in the old or the present form of the datagrams.
func (c *Config) clusterIn(old bool) uint64 {
	if old {
		return c.OldCluster
	}
	return c.Cluster
}

// isProcessor reports whether b comes from a processor of this cluster.
func (r *run) isProcessor(b []byte) bool {
	var h wire.Header
	return wire.ReadHeader(b, &h) == wire.OK && max(r.Cluster, 1) == h.Cluster
}

// noteMute remembers a processor. If it is a Guest, it is soon heard as a host, too.
func (r *run) noteMute(a netip.AddrPort) {
	if a != r.info.Local && len(r.mute) < MaxHosts && !slices.Contains(r.mute, a) && !r.isStray(a) {
		r.mute = append(r.mute, a)
	}
}

// ClusterNumber returns Config.Cluster for the name of a cluster.
func ClusterNumber(name string) uint64 {
	h := fnv.New64a()
	h.Write([]byte(name))
	return h.Sum64()
}

// peer returns the host that sent m. It adds a new host if there is room, and returns nil
// if there is none.
func (r *run) peer(m *message, a *batch.Received) *peer {
	h := r.hosts[m.Sender]
	switch {
	case h != nil && h.address != a.From:
		r.counters.Moved++
		return nil
	case h != nil:
		h.name = cmp.Or(h.name, m.name) // an echo has none
		return h
	case len(r.order) >= MaxHosts:
		r.counters.Strangers++
		return nil
	case r.isStray(a.From):
		return nil
	}
	h = &peer{id: m.Sender, name: m.name, address: a.From, guest: m.Guest, hears: map[uint64]entry{}, proof: rand.Int64() | 1<<62} // later than any time, so its echo is no round trip
	r.hosts[h.id] = h
	r.order = append(r.order, h)
	return h
}

// takeProbe counts a probe and answers a short one.
func (r *run) takeProbe(h *peer, m *message, length int) error {
	way := Way(m.Way)
	if way >= Unicast && way != UnicastTrain { // a train may arrive where its datagrams alone would not
		h.heard.Largest = max(h.heard.Largest, uint16(length))
	}
	if way < ladder {
		h.count(way, &m.Header)
	}
	if way != Multicast && way != Unicast {
		return nil
	}
	if !r.mayAnswer() {
		return nil
	}
	if r.guest && !h.answers && m.To == 0 {
		return r.ask(h)
	}
	answer := message{Kind: probe.Echo, Way: m.Way, Old: r.sendsOld, Cluster: r.clusterIn(r.sendsOld), Sender: r.id, Guest: r.guest, To: h.id, Sent: m.Sent, Number: m.Number}
	return r.send(h.address, answer.encode(0))
}

// ask sends a probe whose echo proves that a host receives what is sent to its address.
func (r *run) ask(h *peer) error {
	h.numbers[Unicast]++
	m := message{Kind: probe.Probe, Way: uint8(Unicast), Old: r.sendsOld, Cluster: r.clusterIn(r.sendsOld), Sender: r.id, Guest: r.guest, To: h.id, Sent: h.proof, Number: h.numbers[Unicast]}
	return r.send(h.address, m.encode(0))
}

// mayAnswer reports whether there may be one more answer in this round.
func (r *run) mayAnswer() bool {
	if r.echoes++; r.echoes > maxEchoes {
		r.counters.Unanswered++
		return false
	}
	return true
}
