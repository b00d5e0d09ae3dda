package worker

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"stampede/batch"
	"stampede/evs"
	"stampede/internal/protocol/core"
	"stampede/wire"
)

// Strangers are two hosts outside of the cluster. They show what it costs a member to refuse forged
// datagrams. The first stranger is the forger: it receives a datagram of the flood, and sends copies
// of it with a wrong tag. In one run the copies go to a member. In another run, for comparison, they
// go to the second stranger, which only receives them. So the only difference between the two runs is
// that the member must refuse the copies.

// ForgedPerMS is how many datagrams the forger sends in a millisecond.
const ForgedPerMS = 100

// IsStranger reports whether the worker is not in the cluster.
func (a *Assignment) IsStranger() bool { return a.Host > a.Plan.Hosts }

// stranger is the forger if it has a target, else the host that only receives.
type stranger struct {
	*Assignment
	net      evs.Network  // socket on which the forger overhears the flood, or the other host receives the forgeries
	close    func() error // closes net; further calls do nothing
	received atomic.Uint64
	forged   atomic.Bool // whether the forger has sent its first datagrams
}

// openStranger listens before the run begins, so that a forger that wakes late still finds a datagram of the flood.
func openStranger(a *Assignment) (*System, error) {
	x := &stranger{Assignment: a}
	var err error
	if x.net, err = x.listen(a.Target.IsValid()); err != nil {
		return nil, err
	}
	x.close = sync.OnceValue(x.net.Close)
	return &System{Clients: []Runner{x}, State: x.state, Close: x.close}, nil
}

// listen opens a socket, which also receives what members send to all if overhears is set.
func (x *stranger) listen(overhears bool) (evs.Network, error) {
	c := configOf(x.Assignment)
	c.Expect, c.StartTogether = evs.Expected{}, false
	if !overhears {
		c.Multicast, c.Peers = netip.AddrPort{}, []netip.AddrPort{x.Bind}
	}
	if x.Target.IsValid() {
		c.Socket.GSO = evs.SwitchOff // the forger sends each datagram by itself
	}
	return evs.Listen(c)
}

func (x *stranger) Delivered() uint64 { return 0 }
func (x *stranger) Complete() bool    { return !x.Target.IsValid() || x.forged.Load() }
func (x *stranger) Report() Client    { return Client{} }
func (x *stranger) state() *State     { return &State{Refused: x.received.Load()} }

func (x *stranger) Run(ctx context.Context, t *Schedule) error {
	if !x.Target.IsValid() {
		return x.receive(ctx, func([]byte) bool { x.received.Add(1); return false })
	}
	forged, err := x.overhear(ctx)
	if err == nil {
		err = x.forge(forged, t)
	}
	if err == nil {
		<-ctx.Done()
		err = ctx.Err()
	}
	return err
}

// receive calls f for each datagram until f returns true.
func (x *stranger) receive(ctx context.Context, f func(b []byte) bool) error {
	n := x.net
	defer context.AfterFunc(ctx, n.Wake)()
	arrivals := make([]batch.Received, core.ArrivalsPerPass)
	for ctx.Err() == nil {
		count, err := n.Receive(arrivals)
		if err == nil && count == 0 {
			err = n.Wait(-1)
		}
		if err != nil {
			return err
		}
		for i := range arrivals[:count] {
			var b []byte
			for rest := arrivals[i].Bytes; len(rest) > 0; {
				if b, rest = arrivals[i].Next(rest); f(b) {
					return nil
				}
			}
		}
	}
	return ctx.Err()
}

// overhear returns a full datagram of the flood with a wrong tag.
func (x *stranger) overhear(ctx context.Context) (forged []byte, err error) {
	defer x.close() // frees the address for the socket of forge, and stops receiving the flood, which costs CPU time
	full := x.net.Info().DatagramBytes
	err = x.receive(ctx, func(b []byte) bool {
		var h wire.Header
		wire.ReadHeader(b, &h)
		if len(b) < full/2 || h.Kind != wire.KindStream {
			return false
		}
		forged = slices.Clone(b)
		forged[len(b)-1] ^= 1
		return true
	})
	return forged, err
}

// forge sends a datagram to the target again and again until the schedule ends.
func (x *stranger) forge(forged []byte, t *Schedule) error {
	n, err := x.listen(false)
	if err != nil {
		return err
	}
	defer n.Close()
	a, err := newAlarm()
	if err != nil {
		return err
	}
	defer a.Close()
	burst := batch.SendBatch{MaxSegments: 1, MaxBytes: len(forged)}
	for range ForgedPerMS {
		burst.Add(x.Target, &batch.Datagram{Bytes: forged})
	}
	for at := Now(); at < t.End || !x.forged.Load(); at += int64(time.Millisecond) {
		if err := a.await(at); err != nil {
			return err
		}
		if err := n.Send(&burst); err != nil {
			return fmt.Errorf("bench: forged datagrams: %w", err)
		}
		x.forged.Store(true)
	}
	return nil
}
