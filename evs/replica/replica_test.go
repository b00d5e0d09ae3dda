package replica_test

import (
	"context"
	"errors"
	"os"
	"strconv"
	"strings"
	"sync"
	"testing"

	"stampede/evs"
	"stampede/evs/evstest"
	"stampede/evs/replica"
	"stampede/internal/testkit/testenv"
)

// Every replica takes commands, and reads what others have answered.
func TestDo(t *testing.T) {
	t.Parallel()
	for _, dir := range []string{"", t.TempDir()} {
		c := threeReplicas(t, dir)
		for i := range 30 {
			c.sites[i%3].do("a", strconv.Itoa(i+1))
			if n := c.sites[(i+1)%3].read("a"); n != i+1 {
				t.Fatalf("read %d, want %d", n, i+1)
			}
		}
	}
}

func TestManyCallers(t *testing.T) { manyCallers(threeReplicas(t, t.TempDir())) }

func manyCallers(c *cluster) {
	var wg sync.WaitGroup
	for i := range 300 {
		wg.Go(func() {
			for n := range 10 {
				c.sites[(i+n)%3].do(strconv.Itoa(i), strconv.Itoa(n+1))
			}
		})
	}
	wg.Wait()
}

// After a power failure everywhere the service goes on with what is on the disks.
func TestRestart(t *testing.T) {
	t.Parallel()
	c := threeReplicas(t, t.TempDir())
	for i := range 10 {
		c.sites[i%3].do("a", strconv.Itoa(i+1))
	}
	for _, s := range c.sites {
		s.leave()
	}
	c.sites[2].start()
	c.sites[0].start()
	c.sites[2].do("a", "11")
	c.sites[1].start()
	c.sites[1].do("a", "12")
	if n := c.sites[0].read("a"); n != 12 {
		t.Errorf("read %d, want 12", n)
	}
}

// A command that is repeated at another replica takes effect once.
func TestDoAs(t *testing.T) {
	t.Parallel()
	c := threeReplicas(t, "")
	ctx := testContext(t)
	id, err := c.sites[0].r.NewClient(ctx)
	if err != nil {
		t.Fatal(err)
	}
	for _, s := range c.sites {
		if got, err := s.r.DoAs(ctx, id, 1, []byte("a")); err != nil || string(got) != "1" {
			t.Errorf("%q, %v", got, err)
		}
	}
	if got, err := c.sites[1].r.DoAs(ctx, id, 5, []byte("a")); err != nil || string(got) != "2" {
		t.Errorf("%q, %v", got, err)
	}
	if _, err := c.sites[2].r.DoAs(ctx, id, 4, []byte("a")); !errors.Is(err, replica.ErrOldNumber) {
		t.Errorf("error %v, want ErrOldNumber", err)
	}
	for _, other := range []replica.ClientID{0, id + 1} {
		if _, err := c.sites[2].r.DoAs(ctx, other, 1, []byte("a")); !errors.Is(err, replica.ErrForgotten) {
			t.Errorf("client %d: error %v, want ErrForgotten", other, err)
		}
	}
	if id, err = c.sites[0].r.NewClient(ctx); err != nil {
		t.Fatal(err)
	}
	if got, err := c.sites[0].r.DoAs(ctx, id, 0, []byte("a")); !errors.Is(err, replica.ErrOldNumber) {
		t.Errorf("number 0: %q, %v, want ErrOldNumber", got, err)
	}
}

func TestWrongOptions(t *testing.T) {
	t.Parallel()
	c := threeReplicas(t, t.TempDir())
	s := c.sites[0]
	s.do("a", "1")
	if got := s.r.Status().Storage; got != "disk" {
		t.Errorf("the storage is %q", got)
	}
	for _, test := range []struct {
		o    replica.Options
		text string
	}{
		{replica.Options{}, "Options.Name"},
		{replica.Options{Name: strings.Repeat("x", 22)}, "Options.Name"},
		{replica.Options{Name: "a/b"}, "Options.Name"},
		{replica.Options{Name: "b", Voters: []evs.ProcessorID{1, 1}}, "listed twice"},
		{replica.Options{Name: "b", Voters: []evs.ProcessorID{0}}, "not the ID"},
		{replica.Options{Name: "b"}, "either Options.Dir, to keep the state on disk, or Options.InMemory"},
		{replica.Options{Name: "b", Dir: t.TempDir(), InMemory: true}, "either Options.Dir"},
		{replica.Options{Name: "counters", Dir: s.dir()}, "another program uses this directory"},
	} {
		r, err := replica.Open(testContext(t), s.handle(), counters{}, test.o)
		if err == nil {
			r.Close()
		}
		if err == nil || !strings.Contains(err.Error(), test.text) {
			t.Errorf("%+v: error %v, want %q", test.o, err, test.text)
		}
	}
	s.r.Close()
	if _, err := replica.Open(testContext(t), s.handle(), counters{}, replica.Options{Name: "b", Dir: s.dir()}); err == nil || !strings.Contains(err.Error(), `is that of service "counters#1"`) {
		t.Errorf("error %v", err)
	}
}

// ended waits until a replica ends, and checks the reason.
func ended(t *testing.T, r *replica.Replica, text string) {
	t.Helper()
	if err := r.Wait(testContext(t)); !errors.Is(err, replica.ErrClosed) || !strings.Contains(err.Error(), text) {
		t.Errorf("the replica has ended with %v, want %q", err, text)
	}
	if _, err := r.Do(testContext(t), nil); !errors.Is(err, replica.ErrClosed) {
		t.Errorf("Do after the end: %v", err)
	}
}

func TestSecondReplicaOfAProcessor(t *testing.T) {
	t.Parallel()
	c := threeReplicas(t, "")
	c.sites[0].do("a", "1")
	first := c.sites[0].r
	if err := c.sites[0].open(c.sites[0].handle()); err != nil {
		t.Fatal(err)
	}
	ended(t, c.sites[0].r, "another replica of the service runs on this processor")
	c.sites[0].r = first
	c.sites[0].do("a", "2")
}

// Time is simulated, because after a pause one replica can end while the other begins a new exchange, and then waits alone.
func TestDifferentFounders(t *testing.T) {
	t.Parallel()
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		var rs []*replica.Replica
		for _, voters := range [][]evs.ProcessorID{{1, 2, 3}, {2, 3}} {
			r, err := replica.Open(t.Context(), c.Handle(voters[0]), counters{}, replica.Options{Name: "c", InMemory: true, Voters: voters})
			testenv.Must(t, err)
			defer r.Close()
			rs = append(rs, r)
		}
		for _, r := range rs {
			ended(t, r, "different lists of voters")
		}
	})
}

// A directory of another history is refused, and does not disturb the service.
func TestOtherHistory(t *testing.T) {
	testenv.OnRequest(t)
	t.Parallel()
	one, other := threeReplicas(t, t.TempDir()), threeReplicas(t, t.TempDir())
	for i := range 3 {
		one.sites[0].do("a", strconv.Itoa(i+1))
		other.sites[i].do("b", strconv.Itoa(i+1)) // so each directory has the history
	}
	one.sites[2].leave()
	other.sites[2].leave()
	if err := os.RemoveAll(one.sites[2].dir()); err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(other.sites[2].dir(), one.sites[2].dir()); err != nil {
		t.Fatal(err)
	}
	one.sites[2].start()
	ended(t, one.sites[2].r, "another history")
	one.sites[0].do("a", "4")
}

// wrong is a Machine with an error in the program of one replica.
type wrong struct {
	counters
	apply func(command []byte) []byte
}

func (w wrong) Apply(command []byte) []byte {
	if r := w.apply(command); r != nil {
		return r
	}
	return w.counters.Apply(command)
}

func TestPanic(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3, replica.Options{Voters: []evs.ProcessorID{1, 2, 3}})
	c.machine = func() replica.Machine {
		return wrong{counters{}, func([]byte) []byte { panic("oh") }}
	}
	c.sites[0].start()
	c.machine = func() replica.Machine { return counters{} }
	c.sites[1].start()
	c.sites[2].start()
	c.sites[1].do("a", "1")
	ended(t, c.sites[0].r, "the machine has panicked: oh")
	c.sites[0].r.Peek(func() {}) // the lock is free
	c.sites[1].do("a", "2")
}

// A replica whose results differ from those of the others ends.
func TestOtherResults(t *testing.T) {
	c := newCluster(t, 3, replica.Options{Voters: []evs.ProcessorID{1, 2, 3}})
	c.machine = func() replica.Machine {
		return wrong{counters{}, func([]byte) []byte { return []byte("wrong") }}
	}
	c.sites[0].start()
	c.machine = func() replica.Machine { return counters{} }
	c.sites[1].start()
	c.sites[2].start()
	for i := 0; c.sites[0].r.Wait(ended0) != nil && i < 1000; i++ {
		if c.sites[0].r.Status().Problem != "" && strings.Contains(c.sites[0].r.Status().Problem, "other results") {
			break
		}
		c.sites[1].do("a", strconv.Itoa(i+1))
	}
	ended(t, c.sites[0].r, "the machine gives other results here")
	ended(t, c.sites[0].r, "start this replica with an empty directory") // otherwise it would end again
}

// ended0 is a context that has ended.
var ended0 = func() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx
}()

// A slow machine stops neither its processor nor the other replicas.
func TestSlowMachine(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3, replica.Options{Voters: []evs.ProcessorID{1, 2, 3}})
	release := make(chan struct{})
	c.machine = func() replica.Machine {
		return wrong{counters{}, func(command []byte) []byte {
			if string(command) == "a" {
				<-release
			}
			return nil
		}}
	}
	c.sites[0].start()
	c.machine = func() replica.Machine { return counters{} }
	c.sites[1].start()
	c.sites[2].start()
	c.sites[0].do("ready", "1") // a replica takes no commands until it has compared its state, which needs its machine
	for i := range 100 {
		c.sites[1+i%2].do("a", strconv.Itoa(i+1))
	}
	ctx, cancel := context.WithCancel(testContext(t))
	given := make(chan error, 1)
	go func() {
		_, err := c.sites[0].r.Do(ctx, []byte("a"))
		given <- err
	}()
	for c.sites[1].read("a") < 101 { // until the others have applied it
		if len(given) > 0 {
			close(release)
			t.Fatalf("the slow replica has not passed its command on: %v", <-given)
		}
	}
	cancel()
	if err := <-given; !errors.Is(err, replica.ErrUnknown) || !errors.Is(err, context.Canceled) {
		t.Errorf("error %v, want ErrUnknown", err)
	}
	close(release)
	c.sites[0].do("a", "102")
}
