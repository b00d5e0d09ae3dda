package evs

import (
	"context"
	"errors"
	"net/netip"
	"runtime"
	"time"

	"stampede/batch"
	"stampede/internal/offheap"
	"stampede/internal/protocol/core"
	"stampede/sock"
)

// Network carries datagrams between processors; *sock.Socket is the usual one. It is
// for tests and simulations.
//
// A burst consists of trains of datagrams. A train to the zero address goes to all
// processors: to the multicast address, or to each of the peers. Only the processor's own
// goroutine calls the methods, or in its place one caller of Handle.Poll at a time. Any goroutine may call
// Wake and Info.
//
// A Network may also have the method Overruns() uint64, which returns how many arrivals
// it has dropped since it was opened because it had no memory for them. The processor calls it
// often, and lets the others send less while the number grows.
type Network interface {
	// Send sends a whole burst. Datagrams that the network refuses are lost.
	Send(b *batch.SendBatch) error
	// Receive fills dst with what has arrived, returns the number of arrivals, and never
	// blocks. The memory of an arrival is valid until the next Receive, or, if its chunk
	// is kept, until the chunk is released.
	Receive(dst []batch.Received) (int, error)
	// Wait blocks until something arrives, Wake is called, or d has passed. A negative d
	// means no time limit.
	Wait(d time.Duration) error
	// SetPeers sets the addresses that a train to all processors goes to if there is no
	// multicast address: Config.Peers at first, then the other members of each configuration.
	SetPeers(peers []netip.AddrPort)
	// Wake ends the present Wait, or the next one.
	Wake()
	// Info returns the properties of the network.
	Info() sock.Info
	Close() error
}

// listen is Listen. Tests replace it to open sockets on other hosts.
var listen = Listen

// Listen opens the socket for c, for programs that put a Network of their own around
// it. New does this by itself if c.Network is nil. The caller must close the socket,
// unless New has taken it over.
func Listen(c Config) (*sock.Socket, error) {
	c = c.withDefaults()
	if err := c.validate(); err != nil {
		return nil, err
	}
	sc, err := c.socketLinks()
	if err != nil {
		return nil, err
	}
	if c.Bind = sc.Bind; c.MTU != 0 {
		sc.DatagramBytes = c.MTU - c.headers()
	}
	var lookupErr error
	if c.namesChooseInterface() {
		sc.Peers, lookupErr = c.LookUpPeers(context.Background())
		sc.Peers = c.routePeers(sc.Peers, lookupErr == nil)
	}
	// Arrivals stay in the memory that they were received into. An idle link keeps its spare chunks, too.
	arena, err := offheap.Alloc(c.Limits.HistoryBytes + (spare+len(c.Links))*core.SpareChunks*batch.ChunkBytes)
	if err != nil {
		return nil, err
	}
	o := &c.Socket
	s, err := sock.Open(sock.Config{
		Kind: sock.Kind(o.Kind), Bind: sc.Bind, Group: sc.Group, Interface: sc.Interface, Peers: sc.Peers, Links: sc.Links,
		AwaitAddress: c.AwaitAddress, TTL: o.TTL, DatagramBytes: sc.DatagramBytes, ReceiveBufferBytes: o.ReceiveBufferBytes,
		Arena: batch.NewArena(arena),
		GSO:   sock.Switch(o.GSO), GRO: sock.Switch(o.GRO), Runt: sock.Switch(o.Runt),
		Batch: o.ReceiveBatch, Wait: sock.WaitMode(o.Wait), BusyPoll: o.BusyPoll,
	})
	if err != nil {
		offheap.Free(arena)
		// A host with only one IP version has no interface for the other one.
		version, wrongVersion := errors.AsType[*ipVersionError](lookupErr)
		if about, ok := errors.AsType[*sock.ConfigError](err); ok && about.Field == "Interface" && wrongVersion {
			return nil, invalid("Config.PeerNames", "%w", version)
		}
		return nil, socketError(err)
	}
	runtime.AddCleanup(s, offheap.Free, arena)
	return s, nil
}
