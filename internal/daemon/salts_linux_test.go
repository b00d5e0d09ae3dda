package daemon

import (
	"testing"

	"stampede/internal/ipc"
	"stampede/internal/testkit/bubble"
	"stampede/internal/testkit/testenv"
)

func TestOnlyOperatorsGetTheSalts(t *testing.T) {
	testenv.NeedRoot(t)
	bubble.Run(t, func(t *testing.T) {
		const operator, other = 65533, 65534
		r := newRig(t, ServerOptions{Policy: Policy{Admin: Accounts{UIDs: []uint32{operator}}}})
		r.openToAll()
		for uid, want := range map[int]ipc.Status{0: ipc.StatusOK, operator: ipc.StatusOK, other: ipc.StatusDenied} {
			c := r.rawClientOf(uid)
			c.hello(ipc.FlagControl)
			if a := c.ask(ipc.Request{Op: ipc.OpQuery, Body: []byte(saltsQuery)}); a.Status != want {
				t.Errorf("user %d: %v: %s", uid, a.Status, a.Body)
			}
		}
		if n := r.s.counters.Denied.Load(); n != 1 {
			t.Errorf("%d refusals are counted", n)
		}
	})
}
