package worker

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"strings"
	"time"

	"stampede/evs"
	"stampede/internal/daemon"
	"stampede/internal/friend"
	"stampede/internal/kernel/rcvbuf"
	"stampede/internal/keyfile"
	"stampede/internal/protocol/core"
	"stampede/sock"
)

// Open opens what an assignment describes, connected to that of all hosts.
func Open(ctx context.Context, a *Assignment) (*System, error) {
	switch {
	case a.MustBeFree != nil:
		return openSocketCheck(a)
	case a.IsStranger() && a.Plan.Gateway:
		return openGateway(ctx, *a)
	case a.IsStranger():
		return openStranger(a)
	case a.Plan.Subject == Messages:
		return openStampede(ctx, a)
	case a.Plan.Subject == Replica:
		return openReplica(ctx, a)
	case a.Plan.Subject == Sockets, a.Plan.Subject == PingPong:
		return openRaw(a)
	}
	return nil, fmt.Errorf("bench: this program has no worker for the engine %q", a.Plan.Engine)
}

// openStampede opens a processor with a client for each group, or a daemon, or the clients of a daemon.
func openStampede(ctx context.Context, a *Assignment) (*System, error) {
	switch {
	case a.Daemon:
		return openDaemon(ctx, a)
	case a.Socket != "":
		return openClients(ctx, a)
	}
	p, err := newProcessor(ctx, a)
	if err != nil {
		return nil, err
	}
	handles, err := joinGroups(ctx, &a.Plan.Workload, func() (*evs.Handle, error) {
		return p.Handle(evs.HandleOptions{InParts: a.Plan.InParts})
	})
	if err == nil {
		err = p.Start(ctx)
	}
	if err != nil {
		return nil, errors.Join(err, p.Close())
	}
	x := &System{Clients: NewLoads(handles, a), probe: p.probe, State: p.state, stages: p.stages, stats: p.Stats, Close: p.Close}
	if a.NewKey != "" {
		x.disturb = func(ctx context.Context) error { return p.changeKey(ctx, a) }
	}
	return x, nil
}

type processor struct {
	*evs.Processor
	a     *Assignment
	probe *probe
	lossy *lossy // network wrapper that drops arriving datagrams on purpose; nil if the run simulates no loss
}

// newProcessor opens a processor. Its Start waits for those of all other hosts.
func newProcessor(ctx context.Context, a *Assignment) (*processor, error) {
	if a.Plan.CrashNotice {
		evs.EnableCrashNotice()
	}
	c := configOf(a)
	p := &processor{a: a}
	if s := &a.Plan; s.LossPercent > 0 {
		network, err := evs.Listen(c)
		if err != nil {
			return nil, err
		}
		c.Socket.BusyPoll = 0 // the socket has it
		p.lossy = newLossy(network, s.LossPercent, s.LossSeed, a.Host)
		c.Network = p.lossy
	}
	var err error
	if p.Processor, err = evs.New(c); err != nil {
		if p.lossy != nil {
			p.lossy.Close()
		}
		return nil, err
	}
	if p.probe, err = openProbe(ctx, p.Processor, *a); err != nil {
		return nil, errors.Join(err, p.Close())
	}
	return p, nil
}

// changeKey gives this host the new key file. The first host then waits until no member accepts the old key.
func (p *processor) changeKey(ctx context.Context, a *Assignment) error {
	old, err := keyfile.IDs(a.KeyFile)
	if err != nil {
		return err
	}
	friend.Of(p.Processor).ReadKeyFile(ctx, a.NewKey)
	if a.Host != 1 {
		return nil
	}
	return p.DropKey(ctx, old[0])
}

func (p *processor) state() *State {
	n := map[string]uint64{}
	refused := uint64(0)
	for _, m := range p.Metrics() {
		n[m.Name] = m.Value
		if strings.HasPrefix(m.Name, "loop_verdicts_") && m.Name != "loop_verdicts_ok" {
			refused += m.Value
		}
	}
	info := p.Info()
	s := socketState(p.a, info, sock.Stats{
		SendCalls: n["sock_send_calls"], SentDatagrams: n["sock_sent_datagrams"],
		ReceiveCalls: n["sock_receive_calls"], ReceivedPackets: n["sock_received_packets"],
		ReceivedDatagrams: n["sock_received_datagrams"], Overruns: n["sock_overruns"],
	})
	buffer := rcvbuf.Buffer{Bytes: info.ReceiveBufferBytes, DatagramBytes: info.DatagramBytes, Charge: info.Charge.Datagram}
	s.SmallBuffer = !buffer.Holds(core.DefaultWindow(p.a.Plan.Hosts))
	s.WindowWait = time.Duration(n["flow_waited_window"] + n["flow_waited_overload"])
	s.SentData = n["order_sent_data"]
	s.SentBytes = n["sock_sent_bytes"]
	s.Missed = min(n["order_gaps"], n["order_requested"]) // The first also counts late datagrams, and the second repeated requests.
	s.Kept = n["order_kept"]
	s.Retransmits, s.Refused = n["order_retransmits"], refused
	if p.lossy != nil {
		s.Dropped = p.lossy.dropped.Load()
		s.Refused -= min(s.Refused, s.Dropped) // it clears what it drops, so the processor refuses that
	}
	return s
}

// fallback returns why a host has an ordinary socket in place of the one that was asked for, or "". A processor only
// logs the cause, so a socket with the same settings is opened to learn it.
func fallback(a *Assignment, used sock.Kind) string {
	c := configOf(a)
	if used != sock.Native || c.Socket.Kind == evs.SocketNative {
		return ""
	}
	c.Bind, c.Links = netip.AddrPortFrom(c.Bind.Addr(), 0), nil
	if s, err := evs.Listen(c); err == nil {
		defer s.Close()
		for _, d := range s.Degradations() {
			if d.What == c.Socket.Kind.String() {
				return d.Cause.Error()
			}
		}
	}
	return "it failed during the run"
}

func socketState(a *Assignment, i sock.Info, n sock.Stats) *State {
	return &State{
		Fallback: fallback(a, i.Kind), Batch: i.Batch, BusyPoll: i.BusyPoll.String(),
		GSO: i.GSO.String(), GRO: i.GRO.String(), Wait: fmt.Sprint(i.Wait), Datagram: i.DatagramBytes, Buffer: i.ReceiveBufferBytes,
		Portable: i.Kind == sock.Portable, SendCalls: n.SendCalls, SentDatagrams: n.SentDatagrams,
		ReceiveCalls: n.ReceiveCalls, ReceivedTrains: n.ReceivedPackets, ReceivedDatagrams: n.ReceivedDatagrams, Overruns: n.Overruns,
	}
}

// PatientTimeout lets a host stand still for a while on an overloaded machine. The
// transport is measured, in one configuration.
const PatientTimeout = 3 * time.Second

func configOf(a *Assignment) evs.Config {
	s := &a.Plan
	c := evs.Config{
		Cluster: a.Cluster, ID: evs.ProcessorID(a.Host),
		Bind: a.Bind, Multicast: a.Multicast, Interface: a.Interface, Links: a.Links, Peers: a.Peers,
		KeyFile: a.KeyFile, Insecure: a.KeyFile == "", MTU: s.MTU, Compress: s.Compress, FailureTimeout: s.FailureTimeout,
		Logger: slog.New(slog.DiscardHandler), // the report has what matters
		Socket: s.Socket, Protocol: s.Protocol,
	}
	if len(s.CPUs) > 0 {
		c.Socket.CPUs = []int{s.CPUs[(a.Host-1)%len(s.CPUs)]}
	}
	for n := range s.Hosts {
		c.Expect.IDs, c.StartTogether = append(c.Expect.IDs, evs.ProcessorID(n+1)), true
	}
	const defaultMaxMessage, commandOverhead = 1 << 20, 4 << 10
	if s.Largest() > defaultMaxMessage-commandOverhead {
		c.Limits.MaxMessageBytes = min(s.Largest()+commandOverhead, evs.MaxMessageLimit)
	}
	return c
}

// openDaemon serves a processor to other workers of its host.
func openDaemon(ctx context.Context, a *Assignment) (*System, error) {
	p, err := newProcessor(ctx, a)
	if err != nil {
		return nil, err
	}
	if err := p.Start(ctx); err != nil {
		return nil, errors.Join(err, p.Close())
	}
	socket, err := net.ListenUnix("unix", &net.UnixAddr{Name: a.Socket, Net: "unix"})
	if err != nil {
		return nil, errors.Join(err, p.Close())
	}
	s := daemon.NewServer(p.Processor, daemon.ServerOptions{Policy: daemon.Policy{MaxUserClients: daemon.DefaultMaxClients}})
	go s.Serve(socket)
	return &System{probe: p.probe, State: p.state, stages: p.stages, stats: p.Stats,
		Close: func() error { s.Close(); return p.Close() }}, nil
}

// openClients connects clients to their host's daemon. The group waits for them:
// in a flood they may be the slowest.
func openClients(ctx context.Context, a *Assignment) (*System, error) {
	var handles []*evs.Handle
	x := &System{State: func() *State { return nil }}
	x.Close = func() error {
		for _, h := range handles {
			h.Close() // an error means that messages of a flood are left
		}
		return nil
	}
	for n := range a.Plan.Clients {
		opened, err := joinGroups(ctx, &a.Plan.Workload, func() (*evs.Handle, error) {
			return evs.Dial(ctx, a.Socket, evs.HandleOptions{WhenFull: evs.OverflowBlock, Name: fmt.Sprintf("bench %d", n+1)})
		})
		handles = append(handles, opened...)
		if err != nil {
			return nil, errors.Join(err, x.Close())
		}
		x.Clients = append(x.Clients, NewLoads(opened, a)...)
	}
	return x, nil
}
