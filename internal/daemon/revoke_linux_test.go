package daemon

import (
	"errors"
	"testing"

	"stampede/evs"
	"stampede/internal/ipc/ipcio"
	"stampede/internal/testkit/bubble"
	"stampede/internal/testkit/testenv"
)

func TestReloadDisconnectsOnlyThoseWhoUseALostRight(t *testing.T) {
	testenv.NeedRoot(t)
	both, one := Accounts{UIDs: []uint32{servant, stranger}}, Accounts{UIDs: []uint32{servant}}
	hold, monitor := evs.HandleOptions{WhenFull: evs.OverflowBlock}, evs.HandleOptions{AllGroups: true}
	all, lock := []evs.Group{evs.GroupNamed("kv#all")}, []string{"lock"}
	for name, c := range map[string]struct {
		before, after Policy
		options       evs.HandleOptions
		groups        []evs.Group
		want          error // of the stranger; the servant keeps every right
	}{
		"removed from allow-users": {before: Policy{Allow: both}, after: Policy{Allow: one}, want: evs.ErrDenied},
		"first allow-users":        {after: Policy{Allow: one}, want: evs.ErrDenied},
		"emptied allow-users":      {before: Policy{Allow: both}},
		"holds":                    {before: Policy{Hold: both}, after: Policy{Hold: one}, options: hold, want: evs.ErrDenied},
		"does not hold":            {before: Policy{Hold: both}, after: Policy{Hold: one}},
		"receives all groups":      {before: Policy{Admin: both}, after: Policy{Admin: one}, options: monitor, want: evs.ErrDenied},
		"former operator":          {before: Policy{Admin: both}, after: Policy{Admin: one}},
		"removed replica user":     {before: Policy{Replica: both}, after: Policy{Replica: one}, groups: all, want: evs.ErrDenied},
		"wider protection":         {before: Policy{Replica: one, Protected: lock}, after: Policy{Replica: one}, groups: all, want: evs.ErrDenied},
		"reads an open service":    {before: Policy{Replica: both}, after: Policy{Replica: one, Protected: lock}, groups: all},
		"replica of an open one":   {before: Policy{Replica: both}, after: Policy{Replica: one, Protected: lock}, groups: kvGroups, want: evs.ErrDenied},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Run(t, func(t *testing.T) {
				r := newRig(t, ServerOptions{Policy: c.before, Reload: func() (Policy, []string, error) { return c.after, nil, nil }})
				r.openToAll()
				ctx := testContext(t)
				var loses, keeps *evs.Handle
				r.as(stranger, func() { loses = r.dial(c.options) })
				r.as(servant, func() { keeps = r.dial(c.options) })
				must(t, loses.Join(ctx, append([]evs.Group{group}, c.groups...)...))
				must(t, keeps.Join(ctx, c.groups[:min(1, len(c.groups))]...))
				_, err := r.s.Reload()
				must(t, err)
				if err := loses.Flush(ctx); !errors.Is(err, c.want) {
					t.Errorf("the stranger has the error %v, want %v", err, c.want)
				}
				must(t, keeps.Flush(ctx))
			})
		})
	}
}

// The user has its rights by a group that only the system's accounts know of, and these are out of reach.
func TestRightsLastWhileTheirGroupIsListed(t *testing.T) {
	const user, team, other = 61001, 61500, 61501
	policyOf := func(a Accounts) *Policy { return &Policy{Allow: a, Replica: a, Hold: a, Admin: a} }
	before := policyOf(Accounts{UIDs: []uint32{servant}, GIDs: []uint32{team}})
	for name, c := range map[string]struct {
		now   Accounts
		keeps bool
	}{
		"no change":            {before.Allow, true},
		"another user removed": {Accounts{GIDs: []uint32{team}}, true},
		"a group added":        {Accounts{UIDs: []uint32{servant}, GIDs: []uint32{other, team}}, true},
		"its group removed":    {Accounts{UIDs: []uint32{servant}, GIDs: []uint32{other}}, false},
	} {
		now := policyOf(c.now)
		program := &client{s: new(Server), peer: ipcio.Credentials{UID: user, GID: user}, hold: true, allGroups: true}
		program.welcomed.Store(true)
		program.rights = serviceRights{policy: before, isOperator: true, isReplicaUser: true}
		lost, isRestricted := program.lostRight(before, now), program.isRestricted(now)
		if (lost == "") != c.keeps || isRestricted == c.keeps || program.rights.isReplicaUser != c.keeps {
			t.Errorf("%s: the program has lost %q, and has %+v", name, lost, program.rights)
		}
	}
}
