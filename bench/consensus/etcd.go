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
	server *exec.Cmd
}

// openEtcd runs the program etcd, which must be installed. It keeps the defaults, as etcd's tuning guide advises for a
// local network. All callers share one connection, because more connections are no faster in the lab.
func openEtcd(ctx context.Context, h *bench.Host) (bench.Service, error) {
	here := fmt.Sprintf("http://%v:2379", h.Addresses[h.ID-1])
	peer := fmt.Sprintf("http://%v:2380", h.Addresses[h.ID-1])
	cluster := ""
	for i, a := range h.Addresses {
		cluster += fmt.Sprintf(",%d=http://%v:2380", i+1, a)
	}
	cmd := exec.Command("etcd", "--name", fmt.Sprint(h.ID), "--data-dir", h.Directory, "--listen-client-urls", here, "--advertise-client-urls", here,
		"--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer, "--initial-cluster", cluster[1:], "--log-level", "error")
	cmd.Stderr = os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	c, err := clientv3.New(clientv3.Config{Endpoints: []string{here}})
	if err != nil {
		return nil, err
	}
	s := &etcdService{c, cmd}
	for ctx.Err() == nil && !s.follow(ctx, here) {
		time.Sleep(20 * time.Millisecond)
	}
	return s, ctx.Err()
}

// follow reports whether host 1 leads. If this one does, it hands that over.
func (s *etcdService) follow(ctx context.Context, here string) bool {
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
		if m.Name != "1" {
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
	err := errors.Join(s.Client.Close(), s.server.Process.Kill())
	s.server.Wait()
	return err
}
