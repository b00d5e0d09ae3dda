package replica_test

import (
	"errors"
	"io"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"stampede/evs"
	"stampede/evs/evstest"
	"stampede/evs/replica"
)

// tally is a Machine that counts commands, and returns each result in the same memory.
type tally struct {
	n      int
	buffer []byte
	large  bool // its state is long
}

func (m *tally) Apply([]byte) []byte {
	m.n++
	m.buffer = strconv.AppendInt(m.buffer[:0], int64(m.n), 10)
	return m.buffer
}

func (m *tally) Snapshot(w io.Writer) error {
	if m.large {
		w.Write(make([]byte, 10<<20))
	}
	_, err := io.WriteString(w, strconv.Itoa(m.n))
	return err
}

func (m *tally) Restore(r io.Reader) error {
	b, err := io.ReadAll(r)
	if err == nil {
		m.n, err = strconv.Atoi(string(b))
	}
	return err
}

// tallyFreezer is a Freezer.
type tallyFreezer struct{ tally }

func (m *tallyFreezer) Freeze() func(io.Writer) error {
	n := strconv.Itoa(m.n)
	return func(w io.Writer) error {
		_, err := io.WriteString(w, n)
		return err
	}
}

func alone(dir string) replica.Options {
	return replica.Options{Name: "counters", Voters: []evs.ProcessorID{1}, Dir: dir, InMemory: dir == ""}
}

func count(t *testing.T, r *replica.Replica, want string) {
	t.Helper()
	if got, err := r.Do(t.Context(), []byte("apples")); err != nil || string(got) != want {
		t.Errorf("the answer is %q, %v; want %q", got, err, want)
	}
}

// A program opens its replica again with the Machine that it has. No command counts twice.
func TestOpenAgain(t *testing.T) {
	t.Parallel()
	for name, m := range map[string]replica.Machine{"map": counters{"apples": 10}, "pointer": &tally{n: 10}, "freezer": &tallyFreezer{tally{n: 10}}} {
		t.Run(name, func(t *testing.T) {
			evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
				dir := t.TempDir()
				for i := range 4 {
					r, err := replica.Open(t.Context(), c.Handle(1), m, alone(dir))
					if err != nil {
						t.Fatal(err)
					}
					count(t, r, strconv.Itoa(11+i))
					r.Close()
				}
				r, err := replica.Open(t.Context(), c.Handle(1), m, alone(t.TempDir()))
				if err != nil {
					t.Fatal(err)
				}
				count(t, r, "11") // in a new directory
				r.Close()
			})
		})
	}
}

// Two replicas of a program cannot have one Machine at the same time.
func TestMachineInUse(t *testing.T) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		state := counters{}
		r, err := replica.Open(t.Context(), c.Handle(1), state, alone(""))
		if err != nil {
			t.Fatal(err)
		}
		defer r.Close()
		if _, err := replica.Open(t.Context(), c.Handle(2), state, alone("")); err == nil || !strings.Contains(err.Error(), "another replica uses this Machine") {
			t.Errorf("the second replica: %v", err)
		}
		count(t, r, "1")
		c.Crash(1)
		if err := r.Wait(t.Context()); !errors.Is(err, replica.ErrClosed) {
			t.Errorf("the replica has ended with %v", err)
		}
		again, err := replica.Open(t.Context(), c.Handle(1), state, alone("")) // r is still open
		if err != nil {
			t.Fatal(err)
		}
		count(t, again, "1")
		again.Close()
	})
}

// If the state before the first command is too long to be kept, the Machine cannot be used again.
func TestOpenAgainWithALongState(t *testing.T) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		m := &tally{large: true}
		r, err := replica.Open(t.Context(), c.Handle(1), m, alone(""))
		if err != nil {
			t.Fatal(err)
		}
		count(t, r, "1")
		r.Close()
		if _, err := replica.Open(t.Context(), c.Handle(1), m, alone("")); err == nil || !strings.Contains(err.Error(), "give Open a new Machine") {
			t.Errorf("the second replica: %v", err)
		}
	})
}

// Callers get their own results though Apply returns the same memory each time.
func TestResultsAreCopied(t *testing.T) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		r, err := replica.Open(t.Context(), c.Handle(1), &tally{}, alone(""))
		if err != nil {
			t.Fatal(err)
		}
		defer r.Close()
		var wg sync.WaitGroup
		got := make([]int, 50)
		for i := range got {
			wg.Go(func() {
				result, _ := r.Do(t.Context(), nil)
				got[i], _ = strconv.Atoi(string(result))
			})
		}
		wg.Wait()
		slices.Sort(got)
		for i, n := range got {
			if n != i+1 {
				t.Fatalf("the answers are %v", got)
			}
		}
	})
}
