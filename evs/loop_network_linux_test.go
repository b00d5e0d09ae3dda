package evs_test

import (
	"net/netip"
	"sync/atomic"
	"testing"
	"time"

	"stampede/batch"
	"stampede/evs"
	"stampede/internal/lab"
	"stampede/internal/testkit/rig"
	"stampede/internal/testkit/testenv"
	"stampede/wire"
)

// loopbackCounter counts the multicast datagrams of a processor by their kind, and by whether they loop back.
type loopbackCounter struct {
	evs.Network
	with, without [256]atomic.Int64
}

func (c *loopbackCounter) Send(b *batch.SendBatch) error {
	counts := &c.with
	if b.NoLoopback {
		counts = &c.without
	}
	for i := range b.Trains {
		for k, t := 0, &b.Trains[i]; k < t.Count && !t.To.IsValid(); k++ {
			var h wire.Header
			wire.ReadHeader(b.Datagram(t, k, nil)[0], &h)
			counts[h.Kind].Add(1)
		}
	}
	return c.Network.Send(b)
}

// Messages loop back only while another member is on the sender's host. Such a member is found
// although they do not.
func TestLoopbackFollowsTheMembers(t *testing.T) {
	testenv.OnRequest(t)
	testenv.Real(t)
	t.Parallel()
	l := rig.Lab(t, 2, 1)
	ctx := testContext(t)
	join := func(id evs.ProcessorID, host *lab.Host) (*evs.Processor, *evs.Handle, *loopbackCounter) {
		c := evs.Config{
			ID: id, Insecure: true, Logger: quiet, FailureTimeout: 10 * time.Second,
			Bind: netip.AddrPortFrom(host.IPv4, 0), Multicast: netip.MustParseAddrPort("239.77.1.1:7400"),
		}
		counter := &loopbackCounter{Network: listenOn(t, host, c)}
		c.Network = counter
		p, h := startHandle(t, c, testGroup)
		return p, h, counter
	}
	_, h, counter := join(1, &l.Hosts[0])
	await := func(members int) {
		for e, err := range h.Events(ctx) {
			must(t, err)
			if e.Kind == evs.Regular && len(e.Config.Members) == members {
				break
			}
		}
	}
	// send sends messages, and returns how many datagrams with messages have not looped back.
	send := func() int64 {
		before := counter.without[wire.KindStream].Load()
		for range 50 {
			must(t, h.McastGroups(ctx, evs.Safe, []evs.Group{testGroup}, []byte("x")))
			must(t, h.Flush(ctx))
		}
		return counter.without[wire.KindStream].Load() - before
	}
	sendUntilNoLoopback := func() {
		t.Helper()
		rig.Until(t, "messages for another host do not loop back", func() bool { return send() > 0 })
	}
	join(2, &l.Hosts[1])
	await(2)
	sendUntilNoLoopback()
	near, _, _ := join(3, &l.Hosts[0])
	await(3)
	if n := send(); n > 0 {
		t.Errorf("%d datagrams do not reach the member on the same host", n)
	}
	must(t, near.Leave(ctx))
	await(2)
	sendUntilNoLoopback()
	if n := counter.without[wire.KindJoin].Load() + counter.without[wire.KindBeacon].Load(); n > 0 || counter.with[wire.KindJoin].Load() == 0 {
		t.Errorf("%d Joins and Beacons have not looped back", n)
	}
}
