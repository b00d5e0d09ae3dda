package main

import (
	"context"
	"errors"
	"io"
	"path/filepath"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"

	"stampede/bench"
	"stampede/evs/replica"
)

type raftService struct {
	*raft.Raft
	futures chan raft.ApplyFuture // commands of Send that were not received yet, oldest first
}

// openRaft opens a server of HashiCorp's library with its usual store on disk, and settings for a high load.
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
	c.LogLevel = "ERROR"
	var fsm raft.FSM = machine(h.Apply)
	if h.LeaderTimeout > 0 {
		c.HeartbeatTimeout = h.LeaderTimeout
		c.ElectionTimeout = h.LeaderTimeout
		c.LeaderLeaseTimeout = max(5*time.Millisecond, h.LeaderTimeout/2) // the library's minimum, and its default ratio
		fsm = &sessions{FSM: fsm, applied: map[uint64]uint64{}}
	}
	store, err := raftboltdb.NewBoltStore(filepath.Join(h.Directory, "log"))
	if err != nil {
		return nil, err
	}
	snapshots, err := raft.NewFileSnapshotStore(h.Directory, 1, io.Discard)
	if err != nil {
		return nil, err
	}
	transport, err := raft.NewTCPTransport(string(self.Address), nil, 3, 10*time.Second, io.Discard)
	if err != nil {
		return nil, err
	}
	r, err := raft.NewRaft(c, fsm, store, store, snapshots, transport)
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
			return raftService{r, make(chan raft.ApplyFuture, replica.Window)}, nil
		}
		if leader == self.Address {
			r.LeadershipTransferToServer(first.ID, first.Address).Error() // if it fails, it is tried again
		}
		time.Sleep(20 * time.Millisecond)
	}
	return nil, ctx.Err()
}

func (s raftService) Do(_ context.Context, _ int, command []byte) error {
	return s.Apply(append([]byte(nil), command...), 0).Error()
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

func (s raftService) Close() error { return s.Shutdown().Error() }

// machine is the state machine that bench checks.
type machine func(command []byte) []byte

func (m machine) Apply(l *raft.Log) any { return m(l.Data) }
func (machine) Snapshot() (raft.FSMSnapshot, error) {
	return nil, errors.New("a run is too short for snapshots")
}
func (machine) Restore(io.ReadCloser) error { return errors.New("there are no snapshots") }
