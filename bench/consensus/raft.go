package main

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"

	"stampede/bench"
	"stampede/evs/replica"
)

type raftService struct {
	*raft.Raft
	*leaderReads
	packer  *packer               // nil if each command is an entry of its own
	futures chan raft.ApplyFuture // commands of Send that were not received yet, oldest first
}

// Limits of the log cache. It holds more than a stream keeps in flight, so that the leader need not read commands from
// the disk in order to replicate them.
const (
	maxCachedEntries = 2 * replica.Window
	maxCachedBytes   = 256 << 20
)

// openRaft opens a server of HashiCorp's library in the fastest configuration that syncs each command before it
// answers. After a change that affects its speed, rename the setup in ../engine_consensus.go.
func openRaft(ctx context.Context, h *bench.Host) (bench.Service, error) {
	var all raft.Configuration
	for _, a := range h.Addresses {
		all.Servers = append(all.Servers, raft.Server{ID: raft.ServerID(a.String()), Address: raft.ServerAddress(a.String() + ":7000")})
	}
	self, first := all.Servers[h.ID-1], all.Servers[0]
	c := raft.DefaultConfig()
	c.LocalID = self.ID
	c.BatchApplyCh = true
	c.MaxAppendEntries = 1024
	c.NoLegacyTelemetry = true
	c.LogLevel = "ERROR"
	var fsm raft.FSM = machine(h.Apply)
	entryBytes := h.Size
	packs := h.Engine == "raft-packed"
	if packs {
		fsm = unpacking(h.Apply, h.Size)
		entryBytes += raft.SuggestedMaxDataSize
	}
	if h.LeaderTimeout > 0 {
		c.HeartbeatTimeout = h.LeaderTimeout
		c.ElectionTimeout = h.LeaderTimeout
		c.LeaderLeaseTimeout = max(5*time.Millisecond, h.LeaderTimeout/2) // the library's minimum, and its default ratio
		fsm = &sessions{FSM: fsm, applied: map[uint64]uint64{}}
	}
	logDir := filepath.Join(h.Directory, "log")
	if err := os.Mkdir(logDir, 0o700); err != nil {
		return nil, err
	}
	store, err := wal.Open(logDir)
	if err != nil {
		return nil, err
	}
	cache, err := raft.NewLogCache(min(maxCachedEntries, maxCachedBytes/entryBytes), store)
	if err != nil {
		return nil, err
	}
	snapshots, err := raft.NewFileSnapshotStore(h.Directory, 1, io.Discard)
	if err != nil {
		return nil, err
	}
	tcp, err := raft.NewTCPTransportWithConfig(string(self.Address), nil, &raft.NetworkTransportConfig{
		MaxPool:                 3,
		MaxRPCsInFlight:         1, // On a local network, larger batches gain more than pipelining does.
		Timeout:                 10 * time.Second,
		Logger:                  hclog.NewNullLogger(),
		MsgpackUseNewTimeFormat: true,
	})
	if err != nil {
		return nil, err
	}
	transport := &confirmingTransport{NetworkTransport: tcp, needed: len(all.Servers) / 2}
	r, err := raft.NewRaft(c, fsm, cache, store, snapshots, transport)
	if err != nil {
		return nil, err
	}
	if err := r.BootstrapCluster(all).Error(); err != nil {
		return nil, err
	}
	for ctx.Err() == nil {
		leader, _ := r.LeaderWithID()
		if leader == first.Address {
			if h.LeaderTimeout > 0 {
				return newForwarder(r, h)
			}
			return newRaftService(r, transport, packs), nil
		}
		if leader == self.Address {
			r.LeadershipTransferToServer(first.ID, first.Address).Error() // if it fails, it is tried again
		}
		time.Sleep(20 * time.Millisecond)
	}
	return nil, ctx.Err()
}

func newRaftService(r *raft.Raft, transport *confirmingTransport, packs bool) raftService {
	s := raftService{Raft: r, leaderReads: newLeaderReads(r, transport), futures: make(chan raft.ApplyFuture, replica.Window)}
	if packs {
		s.packer = newPacker(func(entry []byte) error { return r.Apply(entry, 0).Error() })
	}
	return s
}

func (s raftService) Do(ctx context.Context, _ int, command []byte) error {
	if s.packer != nil {
		return s.packer.do(ctx, command)
	}
	entry := append([]byte(nil), command...)
	if hasDeadline(ctx) {
		return await(ctx, func() error { return s.Apply(entry, 0).Error() })
	}
	return s.Apply(entry, 0).Error()
}

func (s raftService) Send(_ context.Context, command []byte) error {
	s.futures <- s.Apply(append([]byte(nil), command...), 0) // the bench keeps no more in flight than there is room for
	return nil
}

func (s raftService) Receive(ctx context.Context) error {
	select {
	case f := <-s.futures:
		return f.Error()
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (s raftService) Close() error {
	s.stop()
	return s.Shutdown().Error()
}

// machine is the state machine that bench checks.
type machine func(command []byte) []byte

func (m machine) Apply(l *raft.Log) any { return m(l.Data) }

// ApplyBatch implements raft.BatchingFSM, with which the library does its bookkeeping once for each batch.
func (m machine) ApplyBatch(entries []*raft.Log) []any {
	results := make([]any, len(entries))
	for i, l := range entries {
		if l.Type == raft.LogCommand {
			results[i] = m.Apply(l)
		}
	}
	return results
}

func (machine) Snapshot() (raft.FSMSnapshot, error) {
	return nil, errors.New("a run is too short for snapshots")
}
func (machine) Restore(io.ReadCloser) error { return errors.New("there are no snapshots") }
