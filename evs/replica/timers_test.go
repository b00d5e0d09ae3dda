package replica_test

import (
	"bytes"
	"cmp"
	"encoding/gob"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"stampede/evs/evstest"
	"stampede/evs/replica"
	"stampede/internal/testkit/testenv"
)

// leases gives each client a lease of ten seconds, which each of its commands renews.
type leases struct{ Timers replica.Timers }

func (m *leases) Step(s *replica.Step, command []byte) []byte {
	for id := range m.Timers.Due(s) {
		s.Emit(0, fmt.Append(nil, "expired ", id))
	}
	switch s.Cause {
	case replica.Command:
		m.Timers.Set(s, uint64(s.Client), s.Time.Add(10*time.Second))
		s.WatchSession()
	case replica.Ended:
		m.Timers.Set(s, uint64(s.Client), time.Time{})
	}
	return fmt.Append(nil, s.Index, s.Emitted)
}

func (m *leases) Apply([]byte) []byte        { return nil }
func (m *leases) Snapshot(w io.Writer) error { return gob.NewEncoder(w).Encode(m) }
func (m *leases) Restore(r io.Reader) error {
	*m = leases{}
	return gob.NewDecoder(r).Decode(m)
}

func ExampleRecorder() {
	var r replica.Recorder
	m, noon := &leases{}, time.Date(2030, 1, 1, 12, 0, 0, 0, time.UTC)
	r.Step(m, replica.Step{Time: noon, Client: 7}, nil)
	r.Step(m, replica.Step{Time: noon.Add(time.Second), Client: 7}, nil)
	fmt.Println(r.Alarm.Format(time.TimeOnly), r.Watched)
	r.Step(m, replica.Step{Cause: replica.Alarm, Time: r.Alarm}, nil)
	fmt.Printf("%s, no alarm: %t\n", r.Events[0], r.Alarm.IsZero())
	fmt.Printf("step and event: %s\n", r.Step(m, replica.Step{Time: noon.Add(time.Minute)}, nil))
	// Output:
	// 12:00:11 [7]
	// [expired 7], no alarm: true
	// step and event: 4 1
}

// stepping is a Stepper whose Step calls a function.
type stepping struct {
	replica.Machine
	f func(*replica.Step)
}

func (m stepping) Step(s *replica.Step, _ []byte) []byte {
	m.f(s)
	return nil
}

// The model is a map. A second copy is often restored from the first one, in each of the encodings, or cloned.
func TestTimersFireByTimeAndThenID(t *testing.T) {
	type state struct{ Timers replica.Timers }
	var both [2]state
	var recorders [2]replica.Recorder
	chance, model := rand.New(rand.NewPCG(1, 2)), map[uint64]time.Time{}
	sorted := func() []uint64 {
		return slices.SortedFunc(maps.Keys(model), func(a, b uint64) int { return cmp.Or(model[a].Compare(model[b]), cmp.Compare(a, b)) })
	}
	for i := range int64(3000) {
		now, id, due := time.Unix(100+i/8, 0), chance.Uint64N(40), time.Unix(99+i/8+chance.Int64N(6), 0)
		want := slices.DeleteFunc(sorted(), func(id uint64) bool { return model[id].After(now) })
		maps.DeleteFunc(model, func(_ uint64, due time.Time) bool { return !due.After(now) })
		if model[id] = due; chance.IntN(5) == 0 {
			due = time.Time{}
			delete(model, id)
		}
		var alarm time.Time
		if len(model) > 0 {
			alarm = model[sorted()[0]]
		}
		for k := range both {
			var got []uint64
			recorders[k].Step(stepping{f: func(s *replica.Step) {
				got = slices.Collect(both[k].Timers.Due(s))
				both[k].Timers.Set(s, id, due)
			}}, replica.Step{Time: now}, nil)
			if !slices.Equal(got, want) || !recorders[k].Alarm.Equal(alarm) {
				t.Fatalf("step %d, copy %d: timers %v and alarm %v, want %v and %v", i, k, got, recorders[k].Alarm, want, alarm)
			}
		}
		text, err := json.Marshal(both[0])
		if other, _ := json.Marshal(both[1]); err != nil || !bytes.Equal(text, other) {
			t.Fatalf("step %d: the copies are stored as %s and %s: %v", i, text, other, err)
		}
		switch i % 100 {
		case 0:
			testenv.Must(t, json.Unmarshal(text, &both[1]))
		case 25:
			both[1].Timers = both[0].Timers.Clone()
		case 50:
			var b bytes.Buffer
			testenv.Must(t, gob.NewEncoder(&b).Encode(both[0]))
			both[1] = state{}
			testenv.Must(t, gob.NewDecoder(&b).Decode(&both[1]))
		}
	}
}

func TestLoopOverDueTimersEndsAndLeavesAnAlarm(t *testing.T) {
	now := time.Unix(100, 0)
	for name, c := range map[string]struct {
		body  func(*replica.Timers, *replica.Step, uint64) (goOn bool)
		want  []uint64
		alarm time.Time
	}{
		"break":      {func(*replica.Timers, *replica.Step, uint64) bool { return false }, []uint64{1}, now},
		"set again":  {func(t *replica.Timers, s *replica.Step, id uint64) bool { t.Set(s, id, now); return true }, []uint64{1, 1}, now},
		"cancel one": {func(t *replica.Timers, s *replica.Step, _ uint64) bool { t.Set(s, 2, time.Time{}); return true }, []uint64{1}, time.Time{}},
	} {
		var timers replica.Timers
		var r replica.Recorder
		var got []uint64
		timers.Set(nil, 2, now)
		timers.Set(nil, 1, time.Unix(-1<<40, 0)) // before 1970, and beyond the range of UnixNano
		r.Step(stepping{f: func(s *replica.Step) {
			for id := range timers.Due(s) {
				if got = append(got, id); !c.body(&timers, s, id) {
					break
				}
			}
		}}, replica.Step{Cause: replica.Alarm, Time: now}, nil)
		if !slices.Equal(got, c.want) || !r.Alarm.Equal(c.alarm) {
			t.Errorf("%s: timers %v and alarm %v", name, got, r.Alarm)
		}
	}
}

func TestTimerFiresAfterARestartFromASnapshot(t *testing.T) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		o := replica.Options{Name: "leases", Voters: ids{1}, Dir: t.TempDir(), MinVersion: 1, MaxVersion: 1}
		r, err := replica.Open(t.Context(), c.Handle(1), &leases{}, o)
		testenv.Must(t, err)
		_, err = r.Do(t.Context(), nil)
		testenv.Must(t, err)
		testenv.Must(t, r.StopAll(t.Context()))
		r.Wait(t.Context())
		r.Close()
		r, err = replica.Open(t.Context(), c.Handle(1), &leases{}, o)
		testenv.Must(t, err)
		defer r.Close()
		time.Sleep(time.Minute)
		if result, err := r.Do(t.Context(), nil); err != nil || string(result) != "4 1" { // upgrade, command, alarm, command
			t.Errorf("the step and the event are %q: %v", result, err)
		}
	})
}

func FuzzTimers(f *testing.F) {
	f.Add([]byte{1})
	f.Add(bytes.Repeat([]byte{1}, 33))
	f.Add(append(bytes.Repeat([]byte{1}, 17), "aaaaaaaabbbbbbbb"...))
	f.Fuzz(func(t *testing.T, b []byte) {
		var timers replica.Timers
		want := len(b) / 16
		if timers.UnmarshalBinary(b) != nil {
			want = 0
		}
		got := slices.Sorted(timers.Due(&replica.Step{Time: time.Unix(1<<40, 0)}))
		if len(got) != want || len(slices.Compact(got)) != want {
			t.Errorf("%d bytes have the timers %v", len(b), got)
		}
	})
}
