package replica_test

import (
	"io"
	"maps"
	"net"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"stampede/evs"
	"stampede/evs/evstest"
	"stampede/evs/replica"
	"stampede/evs/replica/client"
	"stampede/internal/testkit/testenv"
)

// mayOverlap is the table in the comment of Machine.
var mayOverlap = map[string][]string{
	"reader": {"reader", "writer", "Freeze"},
	"writer": {"writer", "Freeze", "Step", "Digest"},
}

// strict is a Machine that fails the test if two calls overlap which must not. Its writers are slow.
type strict struct {
	counters
	t        *testing.T
	restores *atomic.Int64

	mu      sync.Mutex
	running map[string]int
}

func (m *strict) enter(call string) (leave func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for other, n := range m.running {
		if n > 0 && !slices.Contains(mayOverlap[call], other) && !slices.Contains(mayOverlap[other], call) {
			m.t.Errorf("%s begins during %s", call, other)
		}
	}
	m.running[call]++
	return func() {
		runtime.Gosched()
		m.mu.Lock()
		defer m.mu.Unlock()
		m.running[call]--
	}
}

func (m *strict) Step(_ *replica.Step, command []byte) []byte {
	defer m.enter("Step")()
	return m.Apply(command)
}

func (m *strict) Digest() uint64 {
	defer m.enter("Digest")()
	return summed{m.counters}.Digest()
}

func (m *strict) Restore(r io.Reader) error {
	defer m.enter("Restore")()
	m.restores.Add(1)
	return m.counters.Restore(r)
}

func (m *strict) Freeze() func(io.Writer) error { return m.view("Freeze", 300*time.Millisecond) }

func (m *strict) view(call string, takes time.Duration) func(io.Writer) error {
	defer m.enter(call)()
	state, leave := maps.Clone(m.counters), m.enter("writer")
	return func(w io.Writer) error {
		defer leave()
		time.Sleep(takes)
		return state.Snapshot(w)
	}
}

// query sends one query after another to a replica, until the test ends.
func (m *strict) query(r *replica.Replica) {
	reader, err := client.NewReader(client.Options{Dial: r.DialWith(m.t, func(net.Conn) replica.Access {
		return replica.Access{Query: func([]byte) func(io.Writer) error { return m.view("reader", 8*time.Second) }}
	})})
	testenv.Must(m.t, err)
	go func() {
		for m.t.Context().Err() == nil {
			reader.Query(m.t.Context(), nil, io.Discard)
		}
	}()
}

func TestCallsOfAMachineOverlapOnlyAsDocumented(t *testing.T) {
	testenv.NotShort(t)
	for _, dir := range []string{"", t.TempDir()} {
		evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
			var restores atomic.Int64
			w := &faultyWorld{t: t, c: c, dir: dir, pause: 200 * time.Millisecond, options: replica.Options{
				Name: "c", Voters: []evs.ProcessorID{1, 2, 3}, MinVersion: 1, MaxVersion: 1, LogBytes: 500,
			}}
			w.wrap = func(state counters) replica.Machine {
				return &strict{counters: state, t: t, restores: &restores, running: map[string]int{}}
			}
			w.run(func() { // replica 3 falls behind during a query
				time.Sleep(time.Second)
				c.Partition(3)
				time.Sleep(4 * time.Second)
				c.Heal()
				if time.Sleep(5 * time.Second); restores.Load() == 0 {
					t.Error("no snapshot was restored")
				}
			}, func() { w.restart(2) })
		})
	}
}
