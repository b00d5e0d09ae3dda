package bench

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"stampede/bench/internal/worker"
	"stampede/internal/testkit/testenv"
)

// gatedService answers no command until a number of them are in flight.
type gatedService struct {
	tally   *worker.Tally
	missing atomic.Int64
	open    chan struct{}
}

func (s *gatedService) Do(ctx context.Context, _ int, command []byte) error {
	if s.missing.Add(-1) == 0 {
		close(s.open)
	}
	select {
	case <-s.open:
		s.tally.Apply(command)
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (s *gatedService) Close() error { return nil }

func TestCommandsAreOfferedWhateverIsInFlight(t *testing.T) {
	s := halfReads(t, "reads=0 hosts=1 rate=2000 call-timeout=30s")
	service := &gatedService{open: make(chan struct{})}
	service.missing.Store(100)
	r := runOnce(t, &s, goroutine(func(_ context.Context, a *worker.Assignment) (*worker.System, error) {
		service.tally = worker.NewTally(&a.Plan)
		return worker.ServiceSystem(service, a, service.tally), nil
	}))
	testenv.Must(t, r.Wrong())
}

func TestNumberInFlightDoesNotLimitAGatewayWithARate(t *testing.T) {
	for line, want := range map[string]int{"in-flight=7 rate=100": 0, "in-flight=7": 7, "in-flight=7 rate=100 stream=true": 7} {
		s := halfReads(t, "reads=0 "+line)
		testenv.Must(t, s.validate())
		if got := s.compile().InFlight; got != want {
			t.Errorf("%s: the limit is %d, want %d", line, got, want)
		}
	}
}

// The replicas check the size of each command, so a run that is right has sent the mix.
func TestServiceTakesARateAndAMix(t *testing.T) {
	testenv.OnRequest(t)
	for _, line := range []string{
		"rate=1000", "rate=1000 clients=4", "rate=1000 stream=true compress=s2", "rate=1000 reads=50",
		"rate=1000 in-flight=1", "rate=1000 in-flight=1 reads=50", "rate=1000 in-flight=1 queries=true", "in-flight=2",
	} {
		t.Run(line, func(t *testing.T) {
			s := mixedWith(t, "engine=replica-memory senders=1 "+line)
			r := runOnce(t, &s, goroutine(worker.Open))
			testenv.Must(t, r.Wrong())
			short, long := r.PerSize[0].LatencyUS.count(), r.PerSize[1].LatencyUS.count()
			commands := r.LatencyUS.count() - r.LatencyReadsUS.count()
			if short+long != commands {
				t.Errorf("%d short and %d long commands were timed, and %d in all", short, long, commands)
			}
			if s.Rate == 0 { // Without a rate, the number of commands depends on the machine.
				return
			}
			if calls := r.LatencyUS.count(); calls < 46 || calls > 54 || long == 0 || short <= long {
				t.Errorf("%d calls were timed, want 50; %d commands were short and %d long, want 3 to 1", calls, short, long)
			}
		})
	}
}

func TestReplicaWithoutCallersTimesEachCommand(t *testing.T) {
	testenv.Real(t)
	for _, line := range []string{"in-flight=1", "senders=2"} {
		s := halfReads(t, "reads=0 rate=1000 warmup=200ms "+line)
		testenv.Retry(t, func() error { // A replica that gets its schedule late misses the first commands.
			r := runOnce(t, &s, goroutine(worker.Open))
			testenv.Must(t, r.Wrong())
			if applied, commands := r.host(3).LatencyUS.count(), r.LatencyUS.count(); applied != commands || applied == 0 {
				return fmt.Errorf("%s: the last replica has timed %d of %d commands", line, applied, commands)
			}
			return nil
		})
	}
}

func TestCommandWithTheOtherSizeOfAMixIsDamaged(t *testing.T) {
	s := mixedWith(t, "engine=replica-memory senders=1 rate=1000")
	service := &faultyService{hosts: make([]*worker.Tally, s.Hosts), wrong: func(_ int, command []byte, apply func([]byte) []byte) {
		apply(append(command[:192:192], command[len(command)-8:]...))
	}}
	r := runOnce(t, &s, goroutine(func(_ context.Context, a *worker.Assignment) (*worker.System, error) {
		return worker.ServiceSystem(service, a, service.open(a.Host, &a.Plan)), nil
	}))
	if r.Damaged == 0 || r.verdict() != runWrong {
		t.Errorf("%d damaged: %v", r.Damaged, r.Wrong())
	}
}

func TestServiceKeepsItsDataWhereItIsTold(t *testing.T) {
	s := halfReads(t, "reads=0 engine=replica hosts=1 rate=100")
	var used string
	b := newTestBench(goroutine(func(ctx context.Context, a *worker.Assignment) (*worker.System, error) {
		used = a.Directory
		return worker.Open(ctx, a)
	}))
	b.Dir = t.TempDir()
	r := b.run(t.Context(), &site{}, &s)
	testenv.Must(t, r.Wrong())
	if left, _ := filepath.Glob(b.Dir + "/*"); filepath.Dir(used) != b.Dir || left != nil {
		t.Errorf("the data was in %s, and %q is left", used, left)
	}
	b.Dir += "/missing"
	if r := b.run(t.Context(), &site{}, &s); !strings.Contains(r.Error, "--dir") {
		t.Errorf("the error is %q", r.Error)
	}
}

func TestAdviceOnMachinesCanBeFollowed(t *testing.T) {
	s := halfReads(t, "reads=0 in-flight=1")
	s.Machines = 3
	if got := fmt.Sprint(s.validate()); !strings.HasSuffix(got, "the outside client a further one; name 4 machines with --on, or use --hosts 2") {
		t.Error(got)
	}
	more, fewer := s, s
	more.Machines = 4
	fewer.Hosts = 2
	testenv.Must(t, more.validate())
	testenv.Must(t, fewer.validate())
}

func TestSuiteLoadSweepsTheRateOfAGateway(t *testing.T) {
	plan := planOf(t, func(q *Request) {
		q.Suites, q.Engines = []string{loadSuite}, []string{"replica"}
		q.Base.InFlight = 1
	})
	if len(plan.Runs) != 1 || !plan.Runs[0].pacesGateway() || plan.LeftOut != nil {
		t.Errorf("%+v, and %q", plan.Runs, plan.LeftOut)
	}
}
