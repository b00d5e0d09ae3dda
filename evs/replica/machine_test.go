package replica

import (
	"context"
	"errors"
	"io"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"stampede/evs"
	"stampede/evs/evstest"
	"stampede/internal/replication"
	"stampede/internal/testkit/testenv"
)

// loneMachine returns a machine without a replica, which nothing ends before the test does.
func loneMachine(t *testing.T, keeper Keeper) *machine {
	origin := originOf(keeper)
	m := &machine{
		lifetime: &lifetime{began: time.Now(), stopped: t.Context()},
		driver:   &driver{core: replication.New(1, replication.Config{Self: 1})},
		store:    new(store), queue: newWorkQueue(), m: keeper, origin: origin, stateLock: &origin.lock,
		tx: transaction{keeper: keeper, token: 1},
	}
	m.integrity.verifier, _ = keeper.(Verifier)
	return m
}

// Simulated time stands still while a goroutine waits for a mutex. The test compares nested intervals of real time
// instead, so its outcome does not depend on how long they are.
func TestWaitingForAReadFunctionIsNoCostOfCommands(t *testing.T) {
	for name, work := range map[string]func(*machine) error{
		"Apply":  func(m *machine) error { return m.run([]replication.Entry{{Kind: replication.Open}}) },
		"Commit": (*machine).commit,
	} {
		t.Run(name, func(t *testing.T) {
			m := loneMachine(t, new(keptDiary))
			done := make(chan error, 1)
			var waited int64
			testenv.Must(t, m.read(func() {
				go func() { done <- work(m) }()
				for m.state.TryRLock() { // This fails once the machine waits for the lock.
					m.state.RUnlock()
					time.Sleep(100 * time.Microsecond)
				}
				began := m.now()
				time.Sleep(10 * time.Millisecond)
				waited = m.now() - began
			}))
			testenv.Must(t, <-done)
			rest := m.now() - waited
			if busy := m.takeEffort().busy; busy < 0 || busy > rest {
				t.Errorf("the work counts as %d ns, although only %d ns have passed outside its wait", busy, rest)
			}
		})
	}
}

// observedMachine has no state, and reports the calls of its methods.
type observedMachine struct{ onCall func(method string) }

func (m *observedMachine) Apply([]byte) []byte      { m.onCall("Apply"); return nil }
func (m *observedMachine) Restore(io.Reader) error  { m.onCall("Restore"); return nil }
func (m *observedMachine) Snapshot(io.Writer) error { return nil }

// observedKeeper is an observedMachine with a database that is always new.
type observedKeeper struct{ observedMachine }

func (m *observedKeeper) Commit([]byte) error      { m.onCall("Commit"); return nil }
func (m *observedKeeper) Recover() ([]byte, error) { m.onCall("Recover"); return nil, nil }
func (m *observedKeeper) Digest() uint64           { m.onCall("Digest"); return 0 }

func (m *observedKeeper) Verify() func(context.Context) (uint64, error) {
	m.onCall("Verify")
	return func(context.Context) (uint64, error) { return 0, nil }
}

// A read that waits for the lock gets it after the panic, and before the replica has ended.
func TestReadFailsAfterAPanicOfTheDatabase(t *testing.T) {
	command := replication.Entry{Kind: replication.Commands, Body: replication.Batch{}.Append([]byte("x"))}
	for failing, work := range map[string]func(*machine) error{
		"Apply":  func(m *machine) error { return m.run([]replication.Entry{command}) },
		"Commit": (*machine).commit,
		"Digest": func(m *machine) error { _, err := m.digestNow(); return err },
		"Verify": func(m *machine) error { _, err := m.beginCheck(); return err },
	} {
		t.Run(failing, func(t *testing.T) {
			keeper := new(observedKeeper)
			keeper.onCall = func(method string) {
				if method == failing {
					panic("the disk is full")
				}
			}
			m := loneMachine(t, keeper)
			if err := work(m); err == nil || !strings.Contains(err.Error(), "the disk is full") {
				t.Fatalf("the work ends with %v", err)
			}
			if err := m.read(func() { t.Error("the read function runs") }); !errors.Is(err, ErrClosed) {
				t.Errorf("the read ends with %v", err)
			}
		})
	}
}

func TestReopeningExcludesTheReadFunctionsOfTheLastReplica(t *testing.T) {
	for _, kind := range []string{"memory", "disk", "database"} {
		t.Run(kind, func(t *testing.T) {
			evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
				keeper := new(observedKeeper)
				var m Machine = &keeper.observedMachine
				if kind == "database" {
					m = keeper
				}
				o := Options{Name: "observed", Voters: []evs.ProcessorID{1}}
				if kind != "memory" {
					o.Dir = t.TempDir()
				}
				use := func() *Replica {
					r, err := Open(t.Context(), c.Handle(1), m, OrInMemory(o))
					testenv.Must(t, err)
					defer r.Close()
					_, err = r.Do(t.Context(), nil)
					testenv.Must(t, err)
					return r
				}
				keeper.onCall = func(string) {}
				last := use()
				restored := false
				keeper.onCall = func(method string) {
					restored = restored || method == "Restore"
					if last.machine.state.TryRLock() {
						last.machine.state.RUnlock()
						t.Errorf("Peek can run during %s", method)
					}
				}
				use()
				if !restored {
					t.Error("the Machine was not restored")
				}
				if err := last.machine.read(func() {}); !errors.Is(err, ErrClosed) {
					t.Errorf("a read that was confirmed before Close ends with %v", err)
				}
			})
		})
	}
}

// Simulated time stands still while a goroutine waits for a mutex, so the context ends after a number of yields.
func TestReopeningEndsWithItsContextWhileTheLastReplicaHangs(t *testing.T) {
	for name, lockOf := range map[string]func(*origin) sync.Locker{
		"in Peek":  func(o *origin) sync.Locker { return o.lock.state.RLocker() },
		"in Apply": func(o *origin) sync.Locker { return &o.busy },
	} {
		t.Run(name, func(t *testing.T) {
			evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
				m := &observedMachine{onCall: func(string) {}}
				use := func(ctx context.Context, h *evs.Handle) error {
					r, err := Open(ctx, h, m, Options{Name: "observed", InMemory: true, Voters: []evs.ProcessorID{1}})
					if err != nil {
						return err
					}
					defer r.Close()
					_, err = r.Do(t.Context(), nil)
					return err
				}
				testenv.Must(t, use(t.Context(), c.Handle(1)))

				h := c.Handle(1)
				held := lockOf(originOf(m))
				held.Lock()
				ctx, cancel := context.WithCancel(t.Context())
				go func() {
					for range 10_000 {
						runtime.Gosched()
					}
					cancel()
				}()
				if err := use(ctx, h); !errors.Is(err, context.Canceled) {
					t.Errorf("Open returns %v, want the error of its context", err)
				}
				held.Unlock()
				testenv.Must(t, use(t.Context(), c.Handle(1)))
			})
		})
	}
}
