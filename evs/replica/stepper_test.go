package replica

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"strconv"
	"strings"
	"testing"
	"time"

	"stampede/evs"
	"stampede/evs/evstest"
	"stampede/internal/replication"
)

// diary is a Stepper that records its steps, and emits an event for each. The result of a command is the version and the number of
// commands so far. "wake D" sets the alarm, and "big" has a result of 1 MiB.
type diary struct {
	Commands int
	Steps    []Step
	salt     string // makes the events differ from those of other replicas
}

func (d *diary) Apply([]byte) []byte {
	d.Commands++
	return fmt.Appendf(nil, "0:%d", d.Commands)
}

func (d *diary) Step(s *Step, command []byte) []byte {
	if s.Index != uint64(len(d.Steps)+1) {
		panic(fmt.Sprintf("step %d follows step %d", s.Index, len(d.Steps)))
	}
	s.Emit(uint64(s.Cause), []byte(d.salt+strconv.FormatUint(s.Index, 10)))
	d.Steps = append(d.Steps, Step{Cause: s.Cause, Index: s.Index, Time: s.Time, Version: s.Version, Client: s.Client, Emitted: s.Emitted})
	if s.Cause != Command {
		return nil
	}
	if text, ok := strings.CutPrefix(string(command), "wake "); ok {
		wait, _ := time.ParseDuration(text)
		s.WakeAt(s.Time.Add(wait))
	}
	if d.Commands++; string(command) == "big" {
		return make([]byte, 1<<20)
	}
	return fmt.Appendf(nil, "%d:%d", s.Version, d.Commands)
}

func (d *diary) Snapshot(w io.Writer) error { return json.NewEncoder(w).Encode(d) }

func (d *diary) Restore(r io.Reader) error {
	b, err := io.ReadAll(r) // Unmarshal refuses anything after the state
	*d = diary{salt: d.salt}
	return errors.Join(err, json.Unmarshal(b, d))
}

// diaries is a service with the voters 1 to 3, in simulated time.
type diaries struct {
	*testing.T
	c        *evstest.Cluster
	ctx      context.Context
	dir      string
	keep     int64
	replicas map[int]*Replica
	machines map[int]*diary
}

// withDiaries runs f with a service whose replicas have the versions from low to high.
func withDiaries(t *testing.T, onDisk bool, low, high int, f func(d *diaries)) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute) // the timeout is in simulated time
		defer cancel()
		d := &diaries{T: t, c: c, ctx: ctx, replicas: map[int]*Replica{}, machines: map[int]*diary{}}
		if onDisk {
			d.dir = t.TempDir()
		}
		defer func() {
			for _, r := range d.replicas {
				r.Close()
			}
		}()
		for id := 1; id <= 3; id++ {
			d.start(id, low, high)
		}
		f(d)
	})
}

// open closes the replica on a processor, if there is one, and opens another.
func (d *diaries) open(id, low, high int) error {
	if r := d.replicas[id]; r != nil {
		r.Close()
	}
	o := Options{Name: "diary", Voters: []evs.ProcessorID{1, 2, 3}, MinVersion: low, MaxVersion: high, KeepBytes: d.keep, Logger: slog.New(slog.DiscardHandler)}
	if d.dir != "" {
		o.Dir = fmt.Sprint(d.dir, "/", id)
	}
	d.machines[id] = new(diary)
	r, err := Open(d.ctx, d.c.Handle(evs.ProcessorID(id)), d.machines[id], OrInMemory(o))
	if err == nil {
		d.replicas[id] = r
	}
	return err
}

func (d *diaries) start(id, low, high int) {
	d.Helper()
	d.check(d.open(id, low, high))
}

func (d *diaries) check(err error) {
	d.Helper()
	if err != nil {
		d.Fatal(err)
	}
}

func (d *diaries) do(id int, command, want string) {
	d.Helper()
	if got, err := d.replicas[id].Do(d.ctx, []byte(command)); err != nil || string(got) != want {
		d.Fatalf("replica %d answers %q with %q, %v; want %q", id, command, got, err, want)
	}
}

// until waits for the status of a replica to satisfy ok.
func (d *diaries) until(id int, ok func(Status) bool) {
	d.Helper()
	for !ok(d.replicas[id].Status()) {
		if d.ctx.Err() != nil {
			d.Fatalf("replica %d has the status %+v", id, d.replicas[id].Status())
		}
		time.Sleep(50 * time.Millisecond)
	}
}

// steps returns the steps of a replica that is up to date.
func (d *diaries) steps(id int) (steps []Step) {
	d.Helper()
	d.check(d.replicas[id].Read(d.ctx, func() { steps = d.machines[id].Steps }))
	return steps
}

func (d *diaries) session(id int) replication.SessionKey {
	d.Helper()
	key, err := d.replicas[id].openSession(d.ctx, "")
	d.check(err)
	return key
}

// send sends a command n times on another goroutine.
func (d *diaries) send(p *pipeline, acked uint64, command string, n int) {
	commands := make([][]byte, n)
	for i := range commands {
		commands[i] = []byte(command)
	}
	go p.send(d.ctx, acked, commands) // receive has the error, too
}

// expect receives the results of a session from number first to last, or some more. The session must be the only caller.
func (d *diaries) expect(p *pipeline, first, last uint64) (received uint64) {
	d.Helper()
	for first <= last {
		number, results, err := p.receive(d.ctx)
		d.check(err)
		for i, r := range results {
			if want := fmt.Sprint("1:", first); number+uint64(i) != first || string(r) != want {
				d.Fatalf("result %d is %q, want result %d, %q", number+uint64(i), r, first, want)
			}
			first++
		}
	}
	return first - 1
}

func TestStepsHaveTimeAndAlarm(t *testing.T) {
	t.Parallel()
	withDiaries(t, false, 1, 1, func(d *diaries) {
		began := time.Now()
		d.do(2, "wake 3s", "1:1")
		time.Sleep(4 * time.Second)
		steps := d.steps(3)
		if len(steps) != 3 || steps[0].Cause != Upgrade || steps[1].Cause != Command || steps[2].Cause != Alarm || steps[2].Emitted != 3 {
			d.Fatalf("the steps are %+v, want an upgrade, a command and an alarm", steps)
		}
		if late := steps[2].Time.Sub(steps[1].Time) - 3*time.Second; late < 0 || late > 100*time.Millisecond || steps[1].Time.Before(began.Add(-time.Second)) {
			d.Errorf("the steps from %v on are %+v", began, steps)
		}
		s := d.replicas[3].Status()
		time.Sleep(2 * time.Second)
		if now := d.replicas[3].Status(); now.Last != s.Last || now.Version != 1 || now.Time.Before(steps[2].Time) {
			d.Errorf("the status of an idle service goes from %+v to %+v", s, now)
		}
	})
}

// The serving replica dies with commands in flight, and the client resends the unanswered ones to another.
func TestPipelineFailover(t *testing.T) {
	t.Parallel()
	withDiaries(t, false, 1, 1, func(d *diaries) {
		const total = 3000
		key, command := d.session(1), strings.Repeat("x", 200)
		p := d.replicas[1].driver.newPipeline(key, 0)
		d.send(p, 0, command, total)
		received := d.expect(p, 1, 1)
		d.c.Crash(1)
		p = d.replicas[2].driver.newPipeline(key, received)
		d.send(p, received, command, total-int(received))
		d.expect(p, received+1, total)
		if steps := d.steps(3); len(steps) != 1+total || steps[total].Client != ClientID(key.ID) {
			d.Errorf("there are %d steps, the last is %+v; want %d of session %d", len(steps), steps[len(steps)-1], 1+total, key.ID)
		}
		for id := 2; id <= 3; id++ {
			if last, err := d.replicas[id].retireSession(d.ctx, key); last != total || err != nil {
				d.Errorf("retireSession returns %d, %v; want %d", last, err, total)
			}
		}
		d.send(p, total, command, 1)
		if _, _, err := p.receive(d.ctx); !errors.Is(err, ErrForgotten) {
			d.Errorf("a retired session gets %v, want ErrForgotten", err)
		}
	})
}
