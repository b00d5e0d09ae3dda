package replica

import (
	"bytes"
	"context"
	"fmt"
	"hash/crc32"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"stampede/evs"
	"stampede/evs/evstest"
	"stampede/evs/replica/client"
	"stampede/internal/testkit/testenv"
)

// chainStep is all that a step got and gave.
type chainStep struct {
	cause                   Cause
	time                    time.Time
	version                 int
	client                  ClientID
	command, result, events string
}

// chain is a Stepper whose results, events and alarms depend on all earlier steps.
type chain struct {
	steps     int
	sum, salt uint32
	fragile   bool                         // whether the command "poison" causes a panic
	note      func(index int, s chainStep) // may be nil
}

func (c *chain) Apply(command []byte) []byte { return c.Step(&Step{}, command) }

func (c *chain) Step(s *Step, command []byte) []byte {
	if c.fragile && bytes.HasPrefix(command, []byte("poison")) {
		panic("a bug")
	}
	c.sum = crc32.Update(c.sum+c.salt, crc32.IEEETable, fmt.Append(nil, s.Index, s.Time.UnixNano(), command))
	step := chainStep{cause: s.Cause, time: s.Time, version: s.Version, client: s.Client, command: string(command)}
	if s.Cause == Command {
		step.result = fmt.Sprint(c.sum)
	}
	if s.Version > 0 {
		for topic := range uint64(c.sum % 3) {
			s.Emit(topic, fmt.Append(nil, c.sum))
			step.events += fmt.Sprintf("%d:%d ", topic, c.sum)
		}
		if s.Cause == Command && c.sum%5 == 0 {
			s.WakeAt(s.Time.Add(20 * time.Millisecond))
		}
		s.WatchSession()
	}
	if c.note != nil {
		c.note(c.steps, step)
	}
	c.steps++
	clear(command) // A Machine owns its command.
	return []byte(step.result)
}

func (c *chain) Snapshot(w io.Writer) error {
	_, err := fmt.Fprint(w, c.steps, c.sum)
	return err
}

func (c *chain) Restore(r io.Reader) error {
	_, err := fmt.Fscan(r, &c.steps, &c.sum)
	return err
}

// keptChain is a chain in a database.
type keptChain struct {
	*chain
	file *diaryFile
}

func (k keptChain) Commit(checkpoint []byte) error {
	var b bytes.Buffer
	err := k.Snapshot(&b)
	*k.file = diaryFile{b.Bytes(), checkpoint}
	return err
}

func (k keptChain) Recover() ([]byte, error) {
	if k.file.state == nil {
		return nil, nil
	}
	return k.file.checkpoint, k.Restore(bytes.NewReader(k.file.state))
}

// chains is a service of three chains with archives. Its disks take time, and lose writes when the power fails.
type chains struct {
	*testing.T
	cluster   *evstest.Cluster
	root      string
	options   Options
	keeps     bool // whether the machines are Keepers
	fragile   bool
	hosts     [4]timedHost // The index is the ID of the processor.
	databases [4]diaryFile

	mu   sync.Mutex
	live []chainStep // the steps that the service has made
	log  strings.Builder
}

// withChains runs f with a service that has answered a command. configure may change it before its start.
func withChains(t *testing.T, configure func(*chains), f func(*chains)) {
	t.Parallel()
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		root, err := os.MkdirTemp("/dev/shm", "replica-test") // A real sync would take most of the test's time.
		if err != nil {
			root = t.TempDir()
		}
		defer os.RemoveAll(root)
		s := &chains{T: t, cluster: c, root: root}
		s.options = Options{
			Name: "chain", Voters: []evs.ProcessorID{1, 2, 3}, MinVersion: 1, MaxVersion: 1, LogBytes: 2000, KeepBytes: 200,
			ArchiveBytes: 1 << 30, Logger: slog.New(slog.NewTextHandler(s, nil)),
		}
		if configure != nil {
			configure(s)
		}
		s.start(1, 2, 3)
		defer s.crash(1, 2, 3)
		for id := 1; id <= 3; id++ {
			s.do(id, "first")
		}
		s.options.Voters = nil
		f(s)
	})
}

func (s *chains) Write(b []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.log.Write(b)
}

func (s *chains) logged(text string) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return strings.Count(s.log.String(), text)
}

func (s *chains) dir(id int) string     { return fmt.Sprint(s.root, "/data ", id) }
func (s *chains) archive(id int) string { return fmt.Sprint(s.root, "/archive", id) }
func (s *chains) at(id int) *Replica    { return s.hosts[id].replica() }

func (s *chains) backups(id int) []string {
	list, _ := filepath.Glob(s.archive(id) + "/*.backup")
	return list
}

func (s *chains) everything() (paths []string) {
	for id := 1; id <= 3; id++ {
		paths = append(paths, s.archive(id), s.dir(id))
	}
	return paths
}

func (s *chains) note(index int, step chainStep) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if index == len(s.live) {
		s.live = append(s.live, step)
	} else if s.live[index] != step {
		s.Errorf("step %d is %+v, and was %+v", index, step, s.live[index])
	}
}

func (s *chains) steps() []chainStep {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.live)
}

func (s *chains) start(ids ...int) {
	for _, id := range ids {
		o := s.options
		o.Dir = s.dir(id)
		o.Archive = s.archive(id)
		c := &chain{fragile: s.fragile, note: s.note}
		var m Machine = c
		if s.keeps {
			m = keptChain{c, &s.databases[id]}
		}
		r, err := Open(s.Context(), s.cluster.Handle(evs.ProcessorID(id)), m, o)
		testenv.Must(s.T, err)
		p := &timedProgram{host: &s.hosts[id], replica: r}
		p.power, p.cutPower = context.WithCancel(context.Background())
		timedDisks.Store(&r.store, p)
		s.hosts[id].program.Store(p)
	}
}

func (s *chains) crash(ids ...int) {
	for _, id := range ids {
		s.cluster.Crash(evs.ProcessorID(id))
		s.hosts[id].program.Load().cutPower()
	}
	for _, id := range ids {
		s.hosts[id].program.Load().exit()
	}
}

// within returns a context that ends after some simulated time.
func (s *chains) within(limit time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(s.Context(), limit)
	s.Cleanup(cancel)
	return ctx
}

func (s *chains) do(id int, command string) {
	s.Helper()
	_, err := s.at(id).Do(s.within(time.Minute), []byte(command))
	testenv.Must(s.T, err)
}

// fill gives commands whose log is worth about n snapshots.
func (s *chains) fill(id, n int) {
	s.Helper()
	for i := range 5 * n {
		s.do(id, fmt.Sprintf("order %0500d", i))
		time.Sleep(100 * time.Millisecond)
	}
}

// replay returns the steps that Replay reports, and their entries.
func (s *chains) replay(m Machine, o ReplayOptions, paths ...string) (steps []chainStep, entries []uint64, _ ReplayInfo, _ error) {
	o.MaxVersion = s.options.MaxVersion
	o.Each = func(r *Replayed) error {
		step := chainStep{r.Cause, r.Time, r.Version, r.Client, string(r.Command), string(r.Result), ""}
		for _, e := range r.Events {
			step.events += fmt.Sprintf("%d:%s ", e.Topic, e.Data)
		}
		if r.Uncommitted {
			step.command += "?"
		}
		steps = append(steps, step)
		entries = append(entries, r.Entry)
		return nil
	}
	info, err := Replay(s.Context(), m, o, paths...)
	return steps, entries, info, err
}

// wantReplay compares Replay, with and without a Machine, with all steps of the service.
func (s *chains) wantReplay(paths ...string) {
	s.Helper()
	want := s.steps()
	var m Machine = new(chain)
	if s.keeps {
		m = keptChain{new(chain), new(diaryFile)}
	}
	got, _, _, err := s.replay(m, ReplayOptions{}, paths...)
	if err != nil || !slices.Equal(got, want) {
		s.Errorf("the replay has %d steps, and the service %d, or they differ: %v", len(got), len(want), err)
	}
	want = slices.DeleteFunc(want, func(step chainStep) bool { return step.cause != Command })
	for i := range want {
		want[i].result = ""
		want[i].events = ""
	}
	got, _, _, err = s.replay(nil, ReplayOptions{}, paths...)
	if err != nil || !slices.Equal(got, want) {
		s.Errorf("without a machine, the replay has %d commands, and the service %d, or they differ: %v", len(got), len(want), err)
	}
}

// call gives commands at a host in one of three ways, until ctx ends. They are repeated after failures.
func (s *chains) call(ctx context.Context, id int) {
	for n := uint64(1); sleepUnlessDone(ctx, 40*time.Millisecond); n++ {
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		r, command := s.at(id), fmt.Appendf(nil, "order %d %0100d", id, n)
		switch n % 4 {
		case 0:
			if as, err := r.NewClient(ctx); err == nil {
				r.DoAs(ctx, as, 1, command)
				s.at(1+id%3).DoAs(ctx, as, 1, command)
			}
		case 1:
			s.useSession(ctx, r, command)
		default:
			r.Do(ctx, command)
		}
		cancel()
	}
}

func (s *chains) useSession(ctx context.Context, r *Replica, command []byte) {
	if r.Status().Version == 0 {
		return
	}
	o := client.Options{Dial: r.Dial}
	c, err := client.Connect(ctx, o)
	if err != nil {
		return
	}
	for range 3 {
		c.Send(ctx, command)
	}
	c.Receive(ctx)
	c.Close()
	client.Retire(ctx, o, c.Session())
}

func (s *chains) disturb() {
	random := s.cluster.Rand
	id := 1 + random.IntN(3)
	s.hosts[id].sync.Store(int64(pick[time.Duration](random, 1, 10, 50) * time.Millisecond))
	switch random.IntN(5) {
	case 0:
		s.cluster.Partition(evs.ProcessorID(id))
	case 1:
		s.crash(1, 2, 3)
		s.start(1, 2, 3)
	case 2: // After this pause, the replica needs the snapshot of another one.
		s.crash(id)
		time.Sleep(2 * time.Second)
		s.start(id)
	default:
		s.cluster.Heal()
	}
	time.Sleep(time.Duration(random.IntN(1000)) * time.Millisecond)
}

func TestReplayGivesTheStepsOfAServiceWithFaults(t *testing.T) {
	testenv.NotShort(t)
	for name, x := range map[string]struct {
		first, last int // versions
		keeps       bool
	}{
		"version 0":           {},
		"version 1":           {first: 1, last: 1},
		"switch":              {last: 1},
		"Keeper":              {first: 1, last: 1, keeps: true},
		"Keeper at version 0": {keeps: true},
	} {
		t.Run(name, func(t *testing.T) {
			withChains(t, func(s *chains) {
				s.options.MinVersion = x.first
				s.options.MaxVersion = x.first
				s.keeps = x.keeps
			}, func(s *chains) {
				ctx, stop := context.WithCancel(s.Context())
				var callers sync.WaitGroup
				for id := 1; id <= 3; id++ {
					callers.Go(func() { s.call(ctx, id) })
				}
				for range 2 {
					for range 4 {
						s.disturb()
					}
					s.options.MaxVersion = x.last
					s.crash(1, 2, 3)
					s.start(1, 2, 3)
				}
				s.cluster.Heal()
				stop()
				callers.Wait()
				s.fill(1, 2)
				time.Sleep(5 * time.Second)
				if got := s.at(1).Status().Version; got != x.last || len(s.backups(1)) == 0 {
					s.Fatalf("the service has version %d, and replica 1 has archived %d files", got, len(s.backups(1)))
				}
				s.wantReplay(s.everything()...)
			})
		})
	}
}
