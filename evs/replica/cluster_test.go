package replica_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"os"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"stampede/evs"
	"stampede/evs/replica"
	"stampede/internal/testkit/testenv"
)

func TestMain(m *testing.M) { os.Exit(testenv.RunWithBallast(m)) }

var testContext = testenv.Context

// cluster is a number of sites, each with a processor, a replica and a directory. They find each other over
// the loopback interface.
type cluster struct {
	t       testing.TB
	options replica.Options        // Dir is one for each site below this one
	machine func() replica.Machine // a new one for each life
	sites   []*site
	ports   []netip.AddrPort
	name    string
}

type site struct {
	c  *cluster
	id evs.ProcessorID
	p  *evs.Processor
	r  *replica.Replica
	m  replica.Machine

	socket string // of a daemon
}

// newCluster has n sites, on which nothing runs yet.
func newCluster(t testing.TB, n int, o replica.Options) *cluster {
	testenv.Real(t)
	c := &cluster{t: t, options: o, machine: func() replica.Machine { return counters{} }, name: fmt.Sprintf("test-%d-%d", os.Getpid(), rand.Uint64())}
	if c.options.Name == "" {
		c.options.Name = "counters"
	}
	c.ports = testenv.FreePorts(t, "127.0.0.1", n)
	for i := range n {
		c.sites = append(c.sites, &site{c: c, id: evs.ProcessorID(i + 1)})
	}
	return c
}

// threeReplicas are three voters that run.
func threeReplicas(t testing.TB, dir string) *cluster {
	c := newCluster(t, 3, replica.Options{Voters: []evs.ProcessorID{1, 2, 3}, Dir: dir})
	for _, s := range c.sites {
		s.start()
	}
	return c
}

// processor starts the processor of a site.
func (s *site) processor() {
	t := s.c.t
	t.Helper()
	p, err := evs.New(evs.Config{
		Cluster: s.c.name, ID: s.id, Bind: s.c.ports[s.id-1], Peers: s.c.ports,
		FailureTimeout: 10 * time.Second, // a busy machine is no failure
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { p.Close() })
	s.p = p
}

func (s *site) handle() *evs.Handle {
	h, err := s.p.Handle(evs.HandleOptions{})
	if err != nil {
		s.c.t.Fatal(err)
	}
	return h
}

// start starts the processor and the replica.
func (s *site) start() {
	s.c.t.Helper()
	s.processor()
	if err := s.open(s.handle()); err != nil {
		s.c.t.Fatal(err)
	}
	go s.p.Start(context.Background())
}

func (s *site) open(h *evs.Handle) (err error) {
	o := s.c.options
	if o.Dir != "" {
		o.Dir = s.dir()
	}
	if o.ArchiveBytes > 0 {
		o.Archive = s.dir() + "-archive"
	}
	s.m = s.c.machine()
	s.r, err = replica.Open(testContext(s.c.t), h, s.m, replica.OrInMemory(o))
	if err == nil {
		s.c.t.Cleanup(func() { s.r.Close() })
	}
	return err
}

func (s *site) dir() string { return filepath.Join(s.c.options.Dir, strconv.Itoa(int(s.id))) }

// leave ends the replica and the processor. The others notice at once.
func (s *site) leave() {
	s.r.Close()
	s.p.Leave(testContext(s.c.t))
}

// do gives a command and checks the result.
func (s *site) do(command, want string) {
	s.c.t.Helper()
	got, err := s.r.Do(testContext(s.c.t), []byte(command))
	if err != nil || string(got) != want {
		s.c.t.Fatalf("replica %d answers %q with %q, %v; want %q. Status: %+v", s.id, command, got, err, want, s.r.Status())
	}
}

// read reads how often a command was applied.
func (s *site) read(command string) (n int) {
	s.c.t.Helper()
	if err := s.r.Read(testContext(s.c.t), func() { n = int(s.m.(counters)[command]) }); err != nil {
		s.c.t.Fatalf("replica %d: %v. Status: %+v", s.id, err, s.r.Status())
	}
	return n
}
