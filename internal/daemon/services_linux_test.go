package daemon

import (
	"errors"
	"io"
	"testing"

	"stampede/evs"
	"stampede/evs/replica"
	"stampede/internal/testkit/bubble"
	"stampede/internal/testkit/testenv"
)

// nothing is a Machine without a state.
type nothing struct{}

func (nothing) Apply([]byte) []byte      { return nil }
func (nothing) Snapshot(io.Writer) error { return nil }
func (nothing) Restore(io.Reader) error  { return nil }

const servant, stranger = 65533, 65534 // users

// service starts a service with one replica, of a user without rights.
func (r *rig) service(name string) error {
	h := r.dialAs(servant)
	s, err := replica.Open(testContext(r.t), h, nothing{}, replica.Options{Name: name, Voters: []evs.ProcessorID{1}, Dir: r.t.TempDir()})
	if err == nil {
		r.t.Cleanup(func() { s.Close() })
		_, err = s.Do(testContext(r.t), nil)
	}
	return err
}

func (r *rig) dialAs(uid int) (h *evs.Handle) {
	r.as(uid, func() { h = r.dial(evs.HandleOptions{}) })
	return h
}

// TestOperatorsOfServices: only operators can change the voters of a service or stop it, and only its replicas can speak like replicas.
// Everybody can ask for the status.
func TestOperatorsOfServices(t *testing.T) {
	testenv.NeedRoot(t)
	withRig(t, func(t *testing.T, r *rig) {
		r.s.setPolicy(Policy{Replica: Accounts{UIDs: []uint32{servant}}})
		r.openToAll()
		must(t, r.service("kv"))
		ctx, other, operator := testContext(t), r.dialAs(stranger), r.dialAs(0)
		if all, err := replica.StatusOf(ctx, other, "kv", 1); err != nil || len(all) != 1 {
			t.Errorf("status: %+v, %v", all, err)
		}
		if _, err := replica.SetVotersOf(ctx, other, "kv", 1, 1); !errors.Is(err, evs.ErrDenied) {
			t.Errorf("another user changes the voters: %v", err)
		}
		if _, err := replica.StopAllOf(ctx, other, "kv", 1, 1); !errors.Is(err, evs.ErrDenied) {
			t.Errorf("another user stops the service: %v", err)
		}
		for _, group := range []string{"kv#all", "kv#1"} {
			for _, h := range []*evs.Handle{other, operator} {
				if _, err := h.McastConfirmed(ctx, evs.Agreed, []evs.Group{evs.GroupNamed(group)}, []byte{1}); !errors.Is(err, evs.ErrDenied) {
					t.Errorf("a program that is no replica sends to %s: %v", group, err)
				}
			}
		}
		if s, err := replica.SetVotersOf(ctx, operator, "kv", 1, 1); err != nil || len(s.Voters) != 1 {
			t.Errorf("an operator changes the voters: %+v, %v", s, err)
		}
		if ended, err := replica.StopAllOf(ctx, operator, "kv", 1, 1); err != nil || len(ended) != 1 {
			t.Errorf("an operator stops the service: %+v, %v", ended, err)
		}
	})
}

// TestGroupsLikeThoseOfServices: programs can use names that groups of services have, too.
func TestGroupsLikeThoseOfServices(t *testing.T) {
	sendToJoined(t, []string{"sensor#all", "sensor#17"}, "\x01", "\x00\x01")
}

// sendToJoined sends messages to groups that another program has joined. All must be accepted.
func sendToJoined(t *testing.T, names []string, messages ...string) {
	withRig(t, func(t *testing.T, r *rig) {
		h, sender := r.dial(evs.HandleOptions{}), r.dial(evs.HandleOptions{})
		var groups []evs.Group
		for _, name := range names {
			groups = append(groups, evs.GroupNamed(name))
		}
		must(t, h.Join(testContext(t), groups...))
		for _, message := range messages {
			if _, err := sender.McastConfirmed(testContext(t), evs.Agreed, groups, []byte(message)); err != nil {
				t.Errorf("%q: %v", message, err)
			}
		}
	})
}

// TestGroupsOfAChat: programs without replicas have joined the groups that a replica joins. Others can still send text to them.
func TestGroupsOfAChat(t *testing.T) {
	sendToJoined(t, []string{"chat#all", "chat#1"}, "hello")
}

// TestWhoMayRunReplicas: operators can reserve that for some users.
func TestWhoMayRunReplicas(t *testing.T) {
	testenv.NeedRoot(t)
	bubble.Run(t, func(t *testing.T) {
		for uid, want := range map[uint32]error{servant: nil, stranger: evs.ErrDenied} {
			r := newRig(t, ServerOptions{Policy: Policy{Replica: Accounts{UIDs: []uint32{uid}}}})
			r.openToAll()
			if err := r.service("kv"); !errors.Is(err, want) {
				t.Errorf("only uid %d may, and uid %d does: %v", uid, servant, err)
			}
		}
	})
}
