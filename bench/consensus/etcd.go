package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"syscall"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"stampede/bench"
)

type etcdService struct {
	*clientv3.Client
	server *os.Process
	ended  chan struct{} // closed when the server has ended
}

// openEtcd runs the program etcd, which must be installed. It keeps the defaults, as etcd's tuning guide advises for a
// local network. All callers share one connection, because more connections are no faster in the lab.
//
// The token and the members' names are unique to the run, so neither server nor client takes another etcd for its own.
func openEtcd(ctx context.Context, h *bench.Host) (bench.Service, error) {
	here := fmt.Sprintf("http://%v:2379", h.Addresses[h.ID-1])
	peer := fmt.Sprintf("http://%v:2380", h.Addresses[h.ID-1])
	cluster := ""
	for i, a := range h.Addresses {
		cluster += fmt.Sprintf(",%s=http://%v:2380", memberName(h, i+1), a)
	}
	cmd := exec.Command("etcd", "--name", memberName(h, h.ID), "--initial-cluster-token", h.Cluster, "--data-dir", h.Directory,
		"--listen-client-urls", here, "--advertise-client-urls", here,
		"--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer, "--initial-cluster", cluster[1:], "--log-level", "error")
	cmd.Stderr = os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	c, err := clientv3.New(clientv3.Config{Endpoints: []string{here}})
	if err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	s := &etcdService{Client: c, server: cmd.Process, ended: make(chan struct{})}
	go func() {
		cmd.Wait()
		close(s.ended)
	}()
	for !s.follow(ctx, here, memberName(h, 1)) {
		select {
		case <-time.After(20 * time.Millisecond):
		case <-s.ended:
			c.Close()
			return nil, fmt.Errorf("etcd has ended at its start: %v", cmd.ProcessState)
		case <-ctx.Done():
			return nil, errors.Join(ctx.Err(), s.Close())
		}
	}
	return s, nil
}

func memberName(h *bench.Host, host int) string { return fmt.Sprint(h.Cluster, "-", host) }

var _ interface{ ServerPID() int } = (*etcdService)(nil)

// ServerPID lets bench count the CPU time of the server.
func (s *etcdService) ServerPID() int { return s.server.Pid }

// follow reports whether the member with the name first leads. If this one does, it hands that over.
func (s *etcdService) follow(ctx context.Context, here, first string) bool {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	status, err := s.Status(ctx, here)
	if err != nil || status.Leader == 0 {
		return false
	}
	members, err := s.MemberList(ctx)
	if err != nil {
		return false
	}
	for _, m := range members.Members {
		if m.Name != first {
			continue
		}
		if m.ID == status.Leader {
			return true
		}
		if status.Leader == status.Header.MemberId {
			s.MoveLeader(ctx, m.ID) // if it fails, it is tried again
		}
	}
	return false
}

// Do writes the command under a key of the caller.
func (s *etcdService) Do(ctx context.Context, caller int, command []byte) error {
	_, err := s.Put(ctx, fmt.Sprint("caller", caller), string(command))
	return err
}

func (s *etcdService) Close() error {
	err := errors.Join(s.Client.Close(), s.server.Kill())
	<-s.ended
	return err
}
