//go:build !exported

package replica

import (
	"testing"
	"time"

	"stampede/internal/replication"
	"stampede/internal/testkit/testenv"
)

// Simulated time stands still while a goroutine waits for a mutex. The test compares nested intervals of real time
// instead, so its outcome does not depend on how long they are.
func TestWaitingForAReadFunctionIsNoCostOfCommands(t *testing.T) {
	for name, work := range map[string]func(*machine) error{
		"Apply":  func(m *machine) error { return m.run([]replication.Entry{{Kind: replication.Open}}) },
		"Commit": (*machine).commit,
	} {
		t.Run(name, func(t *testing.T) {
			keeper := new(keptDiary)
			m := &machine{
				lifetime: &lifetime{began: time.Now(), stopped: t.Context()},
				driver:   &driver{core: replication.New(1, replication.Config{Self: 1})},
				store:    new(store), queue: newWorkQueue(), m: keeper, origin: originOf(keeper),
				tx: transaction{keeper: keeper, token: 1},
			}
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
