package main

import (
	"context"
	"encoding/binary"
	"errors"
	"net"
	"net/netip"
	"net/rpc"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"stampede/bench"
)

const (
	forwardPort = 7001
	retryPause  = time.Millisecond // short, so that the election is measured, and not the retries
)

// forwarder is a Raft server whose callers survive the leader. The library leaves this to its users: a command is sent
// to the present leader until one answers, and sessions drops the duplicates.
type forwarder struct {
	raft     *raft.Raft
	host     int
	listener net.Listener
	sequence atomic.Uint64

	mu      sync.Mutex
	clients map[string]*rpc.Client // open connections, by the IP address of the server
}

func newForwarder(r *raft.Raft, h *bench.Host) (bench.Service, error) {
	f := &forwarder{raft: r, host: h.ID, clients: map[string]*rpc.Client{}}
	server := rpc.NewServer()
	err := server.RegisterName("Leader", f)
	if err != nil {
		return nil, err
	}
	f.listener, err = net.Listen("tcp", netip.AddrPortFrom(h.Addresses[h.ID-1], forwardPort).String())
	if err != nil {
		return nil, err
	}
	go server.Accept(f.listener)
	return f, nil
}

func (f *forwarder) Do(ctx context.Context, caller int, command []byte) error {
	id := binary.BigEndian.AppendUint64(nil, uint64(f.host)<<32|uint64(caller))
	id = binary.BigEndian.AppendUint64(id, f.sequence.Add(1))
	entry := raft.Log{Data: slices.Clone(command), Extensions: id}
	for ctx.Err() == nil {
		if await(ctx, func() error { return f.submit(entry) }) == nil {
			return nil
		}
		time.Sleep(retryPause)
	}
	return ctx.Err()
}

// submit makes one attempt to commit an entry.
func (f *forwarder) submit(entry raft.Log) error {
	if f.raft.State() == raft.Leader {
		return f.Commit(entry, nil)
	}
	_, leader := f.raft.LeaderWithID()
	if leader == "" {
		return raft.ErrNotLeader
	}
	client, err := f.connect(string(leader))
	if err != nil {
		return err
	}
	return client.Call("Leader.Commit", entry, new(bool))
}

// connect returns the connection to a server. A broken one is not replaced, because a killed host never returns.
func (f *forwarder) connect(ip string) (client *rpc.Client, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.clients[ip] == nil {
		f.clients[ip], err = rpc.Dial("tcp", net.JoinHostPort(ip, strconv.Itoa(forwardPort)))
	}
	return f.clients[ip], err
}

// Commit commits an entry at the leader. It has the form that package rpc requires.
func (f *forwarder) Commit(entry raft.Log, _ *bool) error { return f.raft.ApplyLog(entry, 0).Error() }

func (f *forwarder) Close() error { return errors.Join(f.listener.Close(), f.raft.Shutdown().Error()) }

// sessions applies each command of a forwarder once. A caller has only one command in flight.
type sessions struct {
	raft.FSM
	applied map[uint64]uint64 // sequence number of each caller's latest command
}

func (s *sessions) Apply(l *raft.Log) any {
	caller := binary.BigEndian.Uint64(l.Extensions)
	sequence := binary.BigEndian.Uint64(l.Extensions[8:])
	if sequence <= s.applied[caller] {
		return nil
	}
	s.applied[caller] = sequence
	return s.FSM.Apply(l)
}
