package replica_test

import (
	"errors"
	"hash/crc32"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"stampede/evs"
	"stampede/evs/evstest"
	"stampede/evs/replica"
)

// summed is a Digester.
type summed struct{ counters }

func (s summed) Digest() (sum uint64) {
	for name, n := range s.counters {
		sum += uint64(crc32.ChecksumIEEE([]byte(name))) * uint64(n)
	}
	return sum
}

// A replica whose state differs from the others ends, though all its results are right.
func TestOtherState(t *testing.T) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		var rs [4]*replica.Replica
		for id := 1; id <= 3; id++ {
			state := counters{}
			if id == 2 {
				state["a name that nobody uses"] = 1
			}
			var err error
			rs[id], err = replica.Open(t.Context(), c.Handle(evs.ProcessorID(id)), summed{state}, replica.Options{Name: "c", InMemory: true, Voters: []evs.ProcessorID{1, 2, 3}})
			if err != nil {
				t.Fatal(err)
			}
			defer rs[id].Close()
		}
		for range 70 {
			if _, err := rs[1].Do(t.Context(), []byte("apples")); err != nil {
				t.Fatal(err)
			}
		}
		if err := rs[2].Wait(t.Context()); !errors.Is(err, replica.ErrClosed) || !errors.Is(err, replica.ErrConflict) || !strings.Contains(err.Error(), "another state") {
			t.Errorf("the replica ends with %v", err)
		}
		if err := rs[3].Read(t.Context(), func() {}); err != nil {
			t.Error(err)
		}
		if a, b := rs[1].Status(), rs[3].Status(); a.State == "" || a.State != b.State || a.StateEntry != b.StateEntry {
			t.Errorf("the others have %q at %d and %q at %d", a.State, a.StateEntry, b.State, b.StateEntry)
		}
	})
}

// A replica that has ended because of a wrong state does not answer from it if somebody starts it again.
func TestWrongStateAnswersNobody(t *testing.T) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		dir := t.TempDir()
		var rs [4]*replica.Replica
		open := func(id int) {
			state := counters{}
			if id == 2 {
				state["apples"] = 1000
			}
			var err error
			rs[id], err = replica.Open(t.Context(), c.Handle(evs.ProcessorID(id)), summed{state}, replica.Options{Name: "c", Voters: []evs.ProcessorID{1, 2, 3}, Dir: filepath.Join(dir, strconv.Itoa(id))})
			if err != nil {
				t.Fatal(err)
			}
		}
		for id := 1; id <= 3; id++ {
			open(id)
			defer func() { rs[id].Close() }()
		}
		for range 70 {
			if _, err := rs[1].Do(t.Context(), []byte("pears")); err != nil {
				t.Fatal(err)
			}
		}
		rs[2].Wait(t.Context())
		rs[2].Close()
		open(2)
		if err := rs[2].Read(t.Context(), func() {}); !errors.Is(err, replica.ErrClosed) {
			t.Errorf("a read is answered from a wrong state: %v", err)
		}
		if err := rs[2].Wait(t.Context()); !errors.Is(err, replica.ErrConflict) {
			t.Errorf("the replica ends with %v", err)
		}
		if err := rs[1].Read(t.Context(), func() {}); err != nil {
			t.Error(err)
		}
	})
}

// slow is a Machine that needs long for each command.
type slow struct{ counters }

func (s slow) Apply(name []byte) []byte {
	time.Sleep(time.Second)
	return s.counters.Apply(name)
}

// A replica that has started again compares its state with the others for longer than a second. A majority is there, so with NoWait, too,
// its callers wait for that.
func TestNoWaitWhileComparing(t *testing.T) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		dir := t.TempDir()
		open := func(id int, m replica.Machine) *replica.Replica {
			r, err := replica.Open(t.Context(), c.Handle(evs.ProcessorID(id)), m, replica.Options{
				Name: "c", Voters: []evs.ProcessorID{1, 2, 3}, Dir: filepath.Join(dir, strconv.Itoa(id)), NoWait: true,
			})
			if err != nil {
				t.Fatal(err)
			}
			return r
		}
		one, two, three := open(1, counters{}), open(2, counters{}), open(3, counters{})
		defer one.Close()
		defer two.Close()
		time.Sleep(time.Second)
		for range 5 {
			if _, err := one.Do(t.Context(), []byte("apples")); err != nil {
				t.Fatal(err)
			}
		}
		three.Close()
		three = open(3, slow{counters{}})
		defer three.Close()
		time.Sleep(2 * time.Second)
		if result, err := three.Do(t.Context(), []byte("apples")); err != nil || string(result) != "6" {
			t.Errorf("%q, %v", result, err)
		}
	})
}
