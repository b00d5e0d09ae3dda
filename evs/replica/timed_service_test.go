package replica

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"net"
	"os"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"stampede/evs"
	"stampede/evs/evstest"
	"stampede/evs/replica/client"
	"stampede/internal/replication"
	"stampede/internal/testkit/testenv"
)

// timedService is a counter on real replicas and journals, whose disks and state machines take simulated time.
// A history checks all its answers.
type timedService struct {
	*testing.T
	ctx     context.Context // ends with the test
	cluster *evstest.Cluster
	options Options // Dir is the parent of the hosts' directories
	hosts   []*timedHost
	history history
	running sync.WaitGroup

	archives bool                                       // whether each host has an archive
	prepare  func(*timedProgram) (*evs.Handle, Machine) // returns what a program gives to Open
}

// timedHost outlasts the crashes of its replica. Its times are in ns.
type timedHost struct {
	id      evs.ProcessorID
	sync    atomic.Int64 // time for a write of the log
	cost    atomic.Int64 // time for a command
	pause   atomic.Int64 // additional time for the next command
	program atomic.Pointer[timedProgram]
}

// timedProgram is one run of a host's program, and its state machine.
type timedProgram struct {
	host     *timedHost
	history  *history
	replica  *Replica
	dial     func(context.Context, string) (net.Conn, error)
	power    context.Context
	cutPower context.CancelFunc
	count    uint64
}

// withTimedService runs f with a service on n hosts that has answered a command at each. The first hosts vote.
func withTimedService(t *testing.T, c *evstest.Cluster, n, voters int, f func(*timedService)) {
	s := &timedService{T: t, cluster: c}
	s.prepare = func(p *timedProgram) (*evs.Handle, Machine) { return c.Handle(p.host.id), p }
	s.serve(n, voters, func() { f(s) })
}

// serve starts the hosts, runs f, and ends them.
func (s *timedService) serve(n, voters int, f func()) {
	t := s.T
	dir, err := os.MkdirTemp("/dev/shm", "replica-test") // A real sync would take most of the test's time.
	if err != nil {
		dir = t.TempDir()
	}
	defer os.RemoveAll(dir)
	ctx, cancel := context.WithCancel(t.Context())
	s.ctx = ctx
	s.history.t = t
	s.options = Options{Name: "timed", Dir: dir, MinVersion: 1, MaxVersion: 1, Logger: slog.New(slog.DiscardHandler)}
	defer func() {
		cancel()
		s.running.Wait()
		s.crash(s.hosts...)
	}()
	for id := range evs.ProcessorID(voters) {
		s.options.Voters = append(s.options.Voters, id+1)
	}
	for id := range evs.ProcessorID(n) {
		h := &timedHost{id: id + 1}
		s.start(h)
		s.hosts = append(s.hosts, h)
	}
	for _, h := range s.hosts {
		testenv.Must(t, s.do(h)(ctx))
	}
	s.options.Voters = nil
	f()
}

func (s *timedService) dirOf(h *timedHost) string { return fmt.Sprint(s.options.Dir, "/", h.id) }

func (s *timedService) archiveOf(h *timedHost) string { return s.dirOf(h) + "-archive" }

func (s *timedService) start(h *timedHost) {
	p := &timedProgram{host: h, history: &s.history}
	p.power, p.cutPower = context.WithCancel(s.ctx)
	o := s.options
	o.Dir = s.dirOf(h)
	if s.archives {
		o.Archive = s.archiveOf(h)
		o.ArchiveBytes = 1 << 30
	}
	handle, m := s.prepare(p)
	r, err := Open(s.ctx, handle, m, OrInMemory(o))
	testenv.Must(s.T, err)
	p.replica = r
	p.dial = r.DialWith(s.T, p.access)
	timedDisks.Store(&r.store, p)
	h.program.Store(p)
}

// crash cuts the power of hosts at the same moment.
func (s *timedService) crash(hosts ...*timedHost) {
	var ids []evs.ProcessorID
	for _, h := range hosts {
		ids = append(ids, h.id)
	}
	s.cluster.Crash(ids...)
	for _, h := range hosts {
		h.program.Load().exit()
	}
}

// exit ends the program, but not its processor.
func (p *timedProgram) exit() {
	p.cutPower()
	p.replica.Close()
	timedDisks.Delete(&p.replica.store)
}

func (h *timedHost) replica() *Replica { return h.program.Load().replica }

// sleepUnlessDone reports whether the time has passed before ctx has ended.
func sleepUnlessDone(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}

// timedDisks has the *timedProgram of each *store of a timedService.
var timedDisks sync.Map

// Write hides the method of the embedded Journal in all tests. For a timedService it takes the time of a sync, and a power
// cut meanwhile may lose the write.
func (s *store) Write(writes []replication.Write) error {
	if v, ok := timedDisks.Load(s); ok {
		p := v.(*timedProgram)
		if !sleepUnlessDone(p.power, time.Duration(p.host.sync.Load())) && rand.IntN(4) > 0 {
			return errors.New("the power has failed")
		}
	}
	return s.Journal.Write(writes)
}

func (p *timedProgram) Step(s *Step, command []byte) []byte {
	if s.Cause != Command {
		return nil
	}
	cost := time.Duration(p.host.cost.Load() + p.host.pause.Swap(0))
	if opened := p.host.program.Load() == p; opened && cost > 0 {
		p.replica.machine.state.Unlock() // Simulated time would stand still while a reader waits for the lock.
		sleepUnlessDone(p.power, cost)
		p.replica.machine.state.Lock()
	}
	p.count++
	p.history.noteApplied(binary.LittleEndian.Uint64(command), p.count)
	return p.encodeCount()
}

func (p *timedProgram) encodeCount() []byte { return binary.LittleEndian.AppendUint64(nil, p.count) }

func (p *timedProgram) Apply([]byte) []byte { panic("the service has no version 0") }

func (p *timedProgram) Snapshot(w io.Writer) error {
	return binary.Write(w, binary.LittleEndian, p.count)
}

func (p *timedProgram) Restore(r io.Reader) error {
	return binary.Read(r, binary.LittleEndian, &p.count)
}

func (p *timedProgram) access(conn net.Conn) Access {
	a := AllowAll(conn)
	a.Query = func([]byte) func(io.Writer) error {
		count := p.count
		return func(w io.Writer) error { return binary.Write(w, binary.LittleEndian, count) }
	}
	return a
}

// clientOptions are those of a client that tries one host first, and then all.
func (s *timedService) clientOptions(first *timedHost) client.Options {
	o := client.Options{Dial: func(ctx context.Context, address string) (net.Conn, error) {
		i, _ := strconv.Atoi(address)
		return s.hosts[i].program.Load().dial(ctx, address)
	}}
	for i := range s.hosts {
		o.Addresses = append(o.Addresses, strconv.Itoa((int(first.id)-1+i)%len(s.hosts)))
	}
	return o
}
