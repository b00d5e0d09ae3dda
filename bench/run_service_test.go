package bench

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"stampede/bench/internal/worker"
	"stampede/internal/testkit/testenv"
)

// Real replicas, each on a processor of its own, over the loopback interface.
func TestReplicas(t *testing.T) {
	testenv.OnRequest(t)
	for _, change := range []func(*Scenario){
		func(s *Scenario) { s.Engine = "replica-memory" },
		func(s *Scenario) { s.Engine, s.Rate, s.Senders = "replica-memory", 200, 1 },
		func(s *Scenario) { s.Engine, s.Clients = "replica", 20 },
		func(s *Scenario) { s.Engine, s.Join, s.Senders = "replica", 1, 1 },
	} {
		s := short()
		change(&s)
		t.Run(fmt.Sprintf("%s, %d senders, %g/s, join %d", s.Engine, s.Senders, s.Rate, s.Join), func(t *testing.T) {
			r := runOnce(t, &s, goroutine(worker.Open))
			if err := r.Wrong(); err != nil {
				t.Fatal(err)
			}
			answers := uint64(0)
			for _, h := range r.PerHost {
				answers += h.Delivered
				if w := h.DiskWriteUS; h.Host == 1 && (w != nil && w.P99 > 0) != (s.Engine == "replica") {
					t.Errorf("writes to disk: %+v", w)
				}
				if h.Delivered != h.Sent || (h.Sent > 0) != (h.Host <= s.Senders) {
					t.Errorf("host %d of %d with callers has given %d commands, and got %d answers", h.Host, s.Senders, h.Sent, h.Delivered)
				}
			}
			if want := fmt.Sprintf("applied the same %s commands", grouped(float64(answers))); !strings.Contains(describeCheck([]Result{r}), want) {
				t.Errorf("%q lacks %q", describeCheck([]Result{r}), want)
			}
			if answers == 0 || (r.JoinS > 0) != (s.Join > 0) {
				t.Errorf("%d answers, joined in %g s", answers, r.JoinS)
			}
		})
	}
}

// A gateway checks each result, and its own order is compared with that of the replicas.
func TestGateway(t *testing.T) {
	for _, line := range []string{"in-flight=1 follower=hangs", "in-flight=50 follower=reads during=version", "in-flight=50 state=1 during=backup", "in-flight=1 queries=true"} {
		t.Run(line, func(t *testing.T) {
			t.Parallel()
			s := short()
			s.Engine, s.Hosts, s.Senders = "replica-memory", 3, 1
			for _, a := range parseLine(line, s.Hosts) {
				testenv.Must(t, s.set(a.flag, a.values[0]))
			}
			testenv.Must(t, s.validate())
			r := runOnce(t, &s, goroutine(worker.Open))
			testenv.Must(t, r.Wrong())
			if g := r.PerHost[s.Hosts]; g.Sent == 0 || g.Delivered == 0 || g.Delivered != g.Sent && !s.Queries || g.Chain != r.PerHost[0].Chain || r.GapMS == 0 || (r.BackupS > 0) != (s.State > 0) {
				t.Errorf("gateway %+v, gap %g ms, backup %g s", g, r.GapMS, r.BackupS)
			}
		})
	}
}

// faultyService applies commands at all hosts, and some of them wrongly at host 2.
type faultyService struct {
	mu     sync.Mutex
	hosts  []*worker.Tally
	wrong  func(n int, command []byte, apply func([]byte) []byte)
	number int
}

// open returns a new state for a host.
func (s *faultyService) open(host int, r *worker.Plan) *worker.Tally {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.hosts[host-1] = worker.NewTally(r)
	return s.hosts[host-1]
}

func (s *faultyService) Do(_ context.Context, _ int, command []byte) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.number++
	for i, t := range s.hosts {
		if i == 1 {
			s.wrong(s.number, command, t.Apply)
		} else {
			t.Apply(command)
		}
	}
	return nil
}

func (s *faultyService) Close() error { return nil }

func TestWrongServicesAreNoticed(t *testing.T) {
	testenv.NotShort(t)
	t.Parallel()
	var kept []byte
	for name, c := range map[string]struct {
		wrong func(n int, command []byte, apply func([]byte) []byte)
		want  string
	}{
		"right": {func(_ int, command []byte, apply func([]byte) []byte) { apply(command) }, ""},
		"twice": {func(n int, command []byte, apply func([]byte) []byte) {
			if apply(command); n == 5 {
				apply(command)
			}
		}, "of %d that it sent"},
		"lost": {func(n int, command []byte, apply func([]byte) []byte) {
			if n != 5 {
				apply(command)
			}
		}, "1 deliveries lost"},
		"in another order": {func(n int, command []byte, apply func([]byte) []byte) {
			if n == 5 {
				kept = append(kept[:0], command...)
				return
			}
			if apply(command); n == 6 {
				apply(kept)
			}
		}, "not the order of host 1"},
		"damaged": {func(n int, command []byte, apply func([]byte) []byte) {
			if n == 5 {
				command = append([]byte{command[0] + 1}, command[1:]...)
			}
			apply(command)
		}, "1 deliveries lost"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := short()
			s.Engine, s.Senders, s.Rate = "replica-memory", 1, 500 // with a rate, a busy machine cannot lower the number of commands
			service := &faultyService{wrong: c.wrong, hosts: make([]*worker.Tally, s.Hosts)}
			b := newTestBench(goroutine(func(_ context.Context, a *worker.Assignment) (*worker.System, error) {
				return worker.ServiceSystem(service, a, service.open(a.Host, &a.Plan)), nil
			}))
			if strings.Contains(c.want, "lost") { // which is waited for
				b.stalled = 3 * time.Second
			}
			r := b.run(t.Context(), &site{}, &s)
			want, _, _ := strings.Cut(c.want, "%d")
			if err := r.Wrong(); (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
				t.Errorf("%v, want %q", err, c.want)
			}
		})
	}
}

func TestClientsWithoutATurnSendNothing(t *testing.T) {
	testenv.Real(t)
	for _, line := range []string{"engine=replica-memory clients=1000", "via=daemon clients=20"} {
		s := ask(func(*Request) {}).expand("hosts=2 senders=1 rate=10 warmup=0s duration=250ms " + line)[0]
		r := runOnce(t, &s, goroutine(worker.Open))
		testenv.Must(t, r.Wrong())
		if got := r.delivered(); got != 3 {
			t.Errorf("%s: %d were delivered, want the 3 that were due", line, got)
		}
	}
}

// stuckReader answers commands at once, and never a read.
type stuckReader struct {
	laggingService
	earlier context.Context // context of the latest command
}

func (s *stuckReader) Do(ctx context.Context, _ int, _ []byte) error {
	s.earlier = ctx
	return nil
}

func (s *stuckReader) Read(ctx context.Context, _ func()) error {
	if ctx == s.earlier || s.earlier.Err() == nil {
		return errors.New("the context of the command is still in use")
	}
	<-ctx.Done()
	return ctx.Err()
}

func TestEachCallGetsItsOwnTimeout(t *testing.T) {
	s := halfReads(t, "rate=200 call-timeout=1ms")
	testenv.Must(t, s.validate())
	r := runOnce(t, &s, goroutine(func(_ context.Context, a *worker.Assignment) (*worker.System, error) {
		return worker.ServiceSystem(new(stuckReader), a, nil), nil
	}))
	if !strings.Contains(r.Error, "raise --call-timeout: context deadline exceeded") {
		t.Errorf("the error is %q", r.Error)
	}
}

func TestEveryServiceTakesACallTimeout(t *testing.T) {
	for _, engine := range []string{"replica", "raft", "raft-packed", "etcd"} {
		s := halfReads(t, "reads=0 call-timeout=1s lab=true senders=1 engine="+engine)
		if err := s.validate(); err != nil {
			t.Errorf("%s: %v", engine, err)
		}
	}
}

func TestCallTimeoutWithoutAnEffectIsRefused(t *testing.T) {
	for _, line := range []string{"call-timeout=-1s", "engine=stampede", "engine=raft lab=true stream=true", "stream=true", "in-flight=1"} {
		s := halfReads(t, "reads=0 call-timeout=1s "+line)
		if err := s.validate(); !strings.HasPrefix(fmt.Sprint(err), "call-timeout ") {
			t.Errorf("%s: the error is %v", line, err)
		}
	}
}
