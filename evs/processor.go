package evs

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"stampede/internal/daemon/ipcclient"
	"stampede/internal/keyfile"
	"stampede/internal/logqueue"
	"stampede/internal/protocol/core"
	"stampede/internal/protocol/groups"
	"stampede/internal/protocol/member"
	"stampede/internal/protocol/seal"
	"stampede/sock"
	"stampede/wire"
)

// Processor is one participant of a cluster, with its own sockets and one goroutine,
// the loop. Any goroutine may call its methods.
type Processor struct {
	cfg           Config
	net           Network
	links         linkSet
	facts         sock.Info
	self          Member
	mem           *memory
	droppedBefore uint64 // packets that the network interface's send queue had already dropped when the processor was opened
	out           *sendQueue
	start         time.Time         // time at which the processor was opened; the event loop's clock counts ns from it
	logs          *logqueue.Handler // queue that passes records to Config.Logger or slog.Default without blocking

	mu         sync.Mutex // guards the fields from handles to problem, and most of routing
	handles    []*local
	lastID     uint16           // ID of the handle that was opened last
	current    *ConfigChange    // last regular configuration that was delivered to the handles; nil before the first
	transition *ConfigChange    // transitional configuration delivered since the last regular one; nil if there is none
	addresses  []netip.AddrPort // address of each member of the current configuration, in the order of its Members
	view       *view
	table      groups.Table // which programs, at all members, have joined which groups
	problem    error        // error with which the processor has ended by itself; nil if it has not

	serving   sync.Mutex   // held while the event loop runs a callback of Handle.Serve
	loopID    atomic.Value // ID of the event loop's goroutine, as a string, to detect calls from its own callbacks
	started   atomic.Bool  // whether Start was called, or Close was called first
	closing   atomic.Bool
	leaving   atomic.Bool
	short     atomic.Bool   // whether handles must wake the event loop when they release messages: memory is short, or lent for a zero-copy send
	formed    chan struct{} // closed when the processor's first configuration begins
	failed    chan struct{} // closed when the processor has failed, after the error is stored in problem
	left      chan struct{} // closed when this processor has finished leaving the cluster
	unsettled bool          // whether some member may lack this processor's messages after Leave; set before left is closed
	done      chan struct{} // closed when the event loop has ended and everything is shut down

	fresh     freshness
	wantedKey atomic.Pointer[seal.Key] // key of the last call of SetSecret; nil if there was none
	controls  controls
	polling   polling
	routing   routing
	stopTimer atomic.Pointer[time.Ticker] // ticker that bounds the runtime's stop-the-world pauses; nil until boundStops runs

	stats published
	loop  loop
}

// view is a configuration as events refer to it.
type view struct{ members []Member }

// New opens a processor: it reserves the memory and opens the sockets. The processor
// takes part in the cluster from Start on. Open handles and join groups before that, to
// miss no message. The caller must call Close or Leave.
//
// If a setting is not valid, the error is a *ConfigError.
func New(c Config) (*Processor, error) {
	c, err := c.Resolve()
	if err != nil {
		return nil, err
	}
	network := c.Network
	if network == nil {
		s, err := listen(c)
		if err != nil {
			return nil, err
		}
		network = s
	}
	p, err := newProcessor(c, network)
	if err != nil {
		network.Close()
		return nil, err
	}
	return p, nil
}

// Start makes the processor take part in the cluster. It blocks until the processor is in
// its first configuration. If ctx ends before that, Start closes the processor and returns
// an error that names the processors that were missing.
func (p *Processor) Start(ctx context.Context) error {
	if p.started.Swap(true) {
		return ErrStarted
	}
	if !p.cfg.Multicast.IsValid() {
		p.followNames()
	}
	if _, ok := p.net.(hostNetwork); p.links.isWatched() || ok && !p.facts.Loopback {
		p.links.watch.Do(func() { go p.watchNetwork() })
	}
	go p.run()
	if !p.polling.simulated {
		go p.boundStops()
	}
	if p.logs.Enabled(context.Background(), slog.LevelWarn) {
		go p.reportMissing()
	}
	return p.awaitFirst(ctx)
}

func newProcessor(c Config, network Network) (*Processor, error) {
	p := &Processor{
		cfg: c, net: network, facts: network.Info(), start: time.Now(),
		self:   Member{ID: c.ID, Incarnation: uint64(time.Now().UnixNano())},
		logs:   logqueue.New(cmp.Or(c.Logger, slog.New(logqueue.Default)).Handler()),
		formed: make(chan struct{}), failed: make(chan struct{}), left: make(chan struct{}), done: make(chan struct{}),
	}
	if p.facts.DatagramBytes < 256 {
		return nil, invalid("Config.Network", "datagrams of %d bytes are too small", p.facts.DatagramBytes)
	}
	p.links.init(&p.cfg, network)
	var err error
	if p.loop.sealer, err = newSealer(&c); err != nil {
		return nil, err
	}
	mc := p.memberConfig()
	if p.mem, err = newMemory(c, mc.Datagram); err != nil {
		return nil, err
	}
	if err := p.loop.init(p, mc); err != nil {
		return nil, err
	}
	p.fresh.timeout.Store(int64(c.FailureTimeout))
	p.controls.init(p)
	p.polling.init(network)
	p.routing.spinner.Serves = true
	if p.loop.sealer != nil {
		p.loop.reportedKeys = p.loop.validKeys()
		p.announceKeys()
	}
	p.droppedBefore = p.cardDrops()
	p.stats.key, p.stats.expect = p.loop.key(), c.Expect
	p.publishOthers(p.now())
	p.log("opened", "id", c.ID, "incarnation", p.self.Incarnation, "cluster", c.Cluster, "expect", c.Expect.Count, "start_together", c.StartTogether,
		"local", p.facts.Local, "links", len(p.links.addresses), "group", p.facts.Group, "peers", len(c.Peers)+len(c.PeerNames), "datagram", p.facts.DatagramBytes,
		"gso", p.facts.GSO, "gro", p.facts.GRO, "raw", p.facts.Kind == sock.Raw, "ring", p.facts.Kind == sock.Ring, "receive_buffer", p.facts.ReceiveBufferBytes,
		"window", c.Limits.WindowBytes, "history", c.Limits.HistoryBytes, "max_message", c.Limits.MaxMessageBytes, "wait", p.facts.Wait,
		"detect", c.FailureTimeout, "heartbeat", c.Protocol.HeartbeatInterval, "key", p.stats.key)
	for i, k := range p.links.infos() {
		if c.AwaitAddress && !k.Local.IsValid() {
			p.warn("waiting for the address of a link", "link", i+1, "error", k.Err)
		}
	}
	if c.Insecure && c.exposed() {
		p.warn("insecure: everybody on the network can read and forge messages", "local", p.facts.Local)
	}
	return p, nil
}

// newSealer returns what seals datagrams with the key of c, or nil if c has none.
func newSealer(c *Config) (*seal.Sealer, error) {
	if c.Secret != nil {
		return seal.New(core.ClusterNumber(c.Cluster), rand.Reader, seal.KeyFrom(c.Secret))
	}
	if c.KeyFile == "" {
		return nil, nil
	}
	keys, err := keyfile.Read(c.KeyFile)
	if err != nil {
		return nil, invalid("Config.KeyFile", "%w", err)
	}
	s, err := seal.New(core.ClusterNumber(c.Cluster), rand.Reader, keys...)
	if err != nil {
		return nil, invalid("Config.KeyFile", "%w: GODEBUG=fips140=only forbids the ciphers that encrypt datagrams; fips140=on allows them", err)
	}
	return s, nil
}

// memberConfig returns what the protocol is told of this processor.
func (p *Processor) memberConfig() member.Config {
	c, f, datagram := &p.cfg, &p.facts, p.facts.DatagramBytes
	if p.loop.sealer != nil {
		datagram = seal.ClearDatagramBytes(datagram)
	}
	mc := member.Config{
		Self: wire.Member{ID: wire.ProcessorID(c.ID), Incarnation: p.self.Incarnation}, Cluster: core.ClusterNumber(c.Cluster),
		Unicast: !c.Multicast.IsValid(), Seeds: p.seeds(c.Peers), SeedsFollow: len(c.PeerNames) > 0, Random: rand.Reader,
		Expect: c.Expect.wireIDs(), ExpectCount: c.Expect.Count, OnlyExpected: c.OnlyExpected, StartTogether: c.StartTogether,
		NoCheck: c.Protocol.Checksum == SwitchOff, FixedSequencer: c.Protocol.MoveSequencer == SwitchOff,
		FailureTimeout: int64(c.FailureTimeout), JoinInterval: int64(c.Protocol.JoinInterval), BeaconInterval: int64(c.Protocol.BeaconInterval), Timers: c.timers(),
	}
	core.Limits{
		Datagram: datagram, MaxMessage: c.Limits.MaxMessageBytes, Window: c.Limits.WindowBytes, History: c.Limits.HistoryBytes,
		ReceiveBuffer: f.ReceiveBufferBytes, Charge: f.Charge.Datagram,
	}.Apply(&mc)
	if mc.Route = p.linkTo; p.links.isWatched() || f.Local.IsValid() {
		mc.Addresses = p.links.addresses
	}
	return mc
}

// awaitFirst waits for the first configuration. If it does not come, awaitFirst closes the
// processor.
func (p *Processor) awaitFirst(ctx context.Context) (err error) {
	select {
	case <-p.formed:
		return nil
	case <-p.failed:
		p.mu.Lock()
		err = p.problem
		p.mu.Unlock()
	case <-p.done:
		err = p.gone()
	case <-ctx.Done():
		s := p.Stats()
		err = fmt.Errorf("evs: no configuration yet: %s: %w", s.Summary(), ctx.Err())
	}
	p.Close()
	return err
}

// log writes an informational record, but only if the program has set Config.Logger.
func (p *Processor) log(what string, args ...any) {
	if p.cfg.Logger != nil {
		slog.New(p.logs).Info(what, args...)
	}
}

func (p *Processor) warn(what string, args ...any) { slog.New(p.logs).Warn(what, args...) }

// maxHandles is half of all possible handle IDs, so that a free ID is found quickly.
const maxHandles = 1 << 15

// addHandle gives a handle its number and the present configuration.
func (p *Processor) addHandle(h *local) error {
	p.mu.Lock()
	if p.closing.Load() { // shut does not see handles that are added now
		p.mu.Unlock()
		return p.gone()
	}
	defer p.mu.Unlock()
	if len(p.handles) >= maxHandles {
		return ErrTooManyHandles
	}
	used := func(h *local) bool { return h.id == p.lastID }
	for p.lastID++; p.lastID == 0 || slices.ContainsFunc(p.handles, used); p.lastID++ {
	}
	h.id = p.lastID
	p.handles = append(p.handles, h)
	p.mem.InParts = p.mem.InParts || h.inParts // the loop reads it with p.mu held
	for _, c := range []*ConfigChange{p.current, p.transition} {
		if c != nil {
			h.push(item{config: c})
		}
	}
	return nil
}

func (p *Processor) removeHandle(h *local) {
	p.mu.Lock()
	if i := slices.Index(p.handles, h); i >= 0 {
		p.handles = append(p.handles[:i:i], p.handles[i+1:]...) // the loop may be reading the old slice
		p.mem.InParts = slices.ContainsFunc(p.handles, func(h *local) bool { return h.inParts })
	}
	p.mu.Unlock()
	select {
	case <-p.done: // the network is closed
	default:
		p.wake()
		p.recallLoop()
	}
}

// gone returns ErrClosed, with the reason if the processor has ended by itself.
func (p *Processor) gone() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.problem != nil {
		return ipcclient.Ended(p.problem)
	}
	return ErrClosed
}

// Configuration returns the present configuration. Handles may not have received its
// event yet. Before the first configuration it returns the zero value.
func (p *Processor) Configuration() ConfigChange {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.current == nil {
		return ConfigChange{}
	}
	return *p.current
}

// Addresses returns the addresses at which this processor finds the members of the
// present configuration. The map is a copy.
func (p *Processor) Addresses() map[Member]netip.AddrPort {
	p.mu.Lock()
	defer p.mu.Unlock()
	all := make(map[Member]netip.AddrPort, len(p.addresses))
	for i, a := range p.addresses {
		all[p.current.Members[i]] = a
	}
	return all
}

// Self returns this processor. The incarnation is final when Start has returned.
func (p *Processor) Self() Member {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.self
}

// Config returns the settings of the processor, with the defaults filled in.
func (p *Processor) Config() Config { return p.cfg }

// Info returns the properties of the network, as far as the system has provided them.
func (p *Processor) Info() sock.Info { return p.net.Info() }

// Leave closes the processor without losing messages. It accepts no more messages, sends those
// that were accepted, and waits until all members have them. The other members then form the
// next configuration at once.
//
// Handles can still receive the events that were delivered before; then they return ErrClosed.
// If some member does not confirm the messages within two seconds, Leave closes the processor
// all the same, and returns ErrUnconfirmed. If ctx ends, Leave closes the processor at once, and
// returns the error of ctx.
//
// A function that Serve runs must not call Leave: it returns ErrServing.
func (p *Processor) Leave(ctx context.Context) error {
	if !p.started.Load() {
		return p.Close()
	}
	if p.onLoop() {
		return ErrServing
	}
	p.announce(ctx, nil, &groups.Announcement{Op: groups.EndAll})
	p.out.refuse()
	p.leaving.Store(true)
	p.wake()
	p.recallLoop()
	var err error
	select {
	case <-p.left:
		if p.unsettled {
			err = ErrUnconfirmed
		}
	case <-p.done:
		select {
		case <-p.left:
		default:
			err = p.gone() // it has ended before the others were told
		}
	case <-ctx.Done():
		err = ctx.Err()
	}
	return errors.Join(err, p.Close())
}

// Wait blocks until the processor has ended, and returns an error that wraps ErrClosed and
// has the reason. If ctx ends before that, Wait returns the error of ctx. A function that Serve
// runs must not call Wait: it returns ErrServing.
func (p *Processor) Wait(ctx context.Context) error {
	if p.onLoop() {
		return ErrServing
	}
	select {
	case <-p.done:
		return p.gone()
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Close closes the processor and its handles at once. Messages that were not sent, and
// events that were not received, are lost. The other members notice after
// Config.FailureTimeout. Use Leave to lose nothing.
//
// Close blocks until everything is closed. If a function that Serve runs calls it, Close
// returns at once, and the processor ends when the function returns.
func (p *Processor) Close() error {
	p.closing.Store(true)
	if !p.started.Swap(true) {
		p.shut() // no loop will do it
	}
	select {
	case <-p.done:
		return nil
	default:
	}
	p.wake()
	p.recallLoop()
	if !p.onLoop() {
		<-p.done
	}
	return nil
}

// shut closes everything, after the last pass of the loop.
func (p *Processor) shut() {
	p.out.close()
	p.routing.spinner.Close()
	p.mu.Lock()
	p.closing.Store(true)
	handles := p.handles
	p.mu.Unlock()
	for _, h := range handles {
		h.conclude()
	}
	if err := p.net.Close(); err != nil {
		p.log("close", "error", err)
	}
	p.logs.Wait(time.Second)
	close(p.done)
}

// awaitServed waits until no function of Serve is running.
func (p *Processor) awaitServed() {
	p.serving.Lock()
	//lint:ignore SA2001 to pass through is the purpose
	p.serving.Unlock()
}

// await blocks until the loop wakes the waiter, or ctx ends.
func (p *Processor) await(ctx context.Context, w *waiter) error {
	if p.onLoop() { // it would wait for itself
		p.out.cancel(w)
		return ErrWouldBlock
	}
	p.recallLoop()
	select {
	case err := <-w.ch:
		p.out.put(w)
		if err == ErrClosed {
			err = p.gone()
		}
		return err
	case <-ctx.Done():
		p.out.cancel(w)
		return ctx.Err()
	}
}

// onLoop reports whether a function that Serve runs is calling. That function must not
// wait for the loop, whose goroutine it has.
func (p *Processor) onLoop() bool {
	if p.serving.TryLock() {
		p.serving.Unlock()
		return false
	}
	return goroutineID() == p.loopID.Load()
}

// goroutineID returns the number of the calling goroutine. The only place where Go tells
// it is the first line of a stack trace: "goroutine 18 [running]:".
func goroutineID() string {
	var trace [64]byte
	n := runtime.Stack(trace[:], false)
	return strings.Fields(string(trace[:n]))[1]
}
