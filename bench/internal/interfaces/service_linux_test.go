package interfaces

import (
	"context"
	"io"
	"net"
	"net/netip"
	"os"
	"strconv"
	"testing"
	"time"

	"stampede/evs"
	"stampede/evs/replica"
	"stampede/internal/testkit/rig"
	"stampede/internal/testkit/testenv"
)

const (
	replicaVerb = "replica" // the first argument with which the test binary is a replica
	multicast   = "239.192.7.3:5500"
	port        = ":7000"

	// patience is the failure timeout. It is so long that a busy machine excludes no replica.
	patience = 30 * time.Second
)

func BenchmarkService(b *testing.B) {
	c := rig.New(b, rig.Options{Lab: newLab(b)})
	self, err := os.Executable()
	testenv.Must(b, err)
	for _, h := range c.Hosts {
		h.Spawn(self, replicaVerb, strconv.Itoa(h.ID), b.TempDir())
	}
	address := c.Hosts[0].IPv4.String() + port
	measure(b, "python-client", commandLoads, python(c.Hosts[1], "client", address))
	measure(b, "python-follower", commandLoads, python(c.Hosts[1], "follower", address))
}

func runReplica(name, dir string) error {
	id, err := strconv.Atoi(name)
	if err != nil {
		return err
	}
	p, err := evs.New(evs.Config{ID: evs.ProcessorID(id), Multicast: netip.MustParseAddrPort(multicast), Insecure: true, FailureTimeout: patience})
	if err != nil {
		return err
	}
	h, err := p.Handle(evs.HandleOptions{})
	if err != nil {
		return err
	}
	ctx := context.Background()
	r, err := replica.Open(ctx, h, echo{}, replica.Options{Name: "echo", Voters: []evs.ProcessorID{1, 2, 3}, Dir: dir, InMemory: dir == "", MinVersion: 1, MaxVersion: 1})
	if err != nil {
		return err
	}
	if err := p.Start(ctx); err != nil {
		return err
	}
	l, err := net.Listen("tcp", port)
	if err != nil {
		return err
	}
	return r.Serve(ctx, l, func(c net.Conn) replica.Access {
		a := replica.AllowAll(c)
		// The answer is empty. Its position tells a follower where to begin.
		a.Query = func([]byte) func(io.Writer) error { return func(io.Writer) error { return nil } }
		return a
	})
}

// echo is a service without a state. It answers a command with its first eight bytes, which are its number. If the
// command ends in an e, it also emits it.
type echo struct{}

func (echo) Step(s *replica.Step, command []byte) []byte {
	if s.Cause != replica.Command {
		return nil
	}
	if command[len(command)-1] == 'e' {
		s.Emit(0, command)
	}
	return command[:8]
}

func (echo) Apply([]byte) []byte      { panic("the service has no version 0") }
func (echo) Snapshot(io.Writer) error { return nil }
func (echo) Restore(io.Reader) error  { return nil }
