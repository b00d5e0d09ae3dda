package daemon

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"

	"stampede/evs"
	"stampede/internal/testkit/testenv"
)

// Clients of two users join and leave overlapping groups, and read only now and then. One user may not join the group
// of a protected service, whose messages share datagrams with the others. With GroupChanges, a client's library drops
// no message, so it shows all that the router has written.
func TestClientsGetExactlyTheirMessagesBesideAProtectedService(t *testing.T) {
	testenv.NeedRoot(t)
	const groups = 5
	protected := evs.GroupNamed("kv#data")
	type client struct {
		*evs.Handle
		uid       int
		got, want []description
	}
	for seed := range uint64(4) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			withRig(t, func(t *testing.T, r *rig) {
				ctx, random := testContext(t), rand.New(rand.NewPCG(seed, 0))
				r.s.setPolicy(protecting("kv"))
				r.openToAll()
				var clients []*client
				for k := range 4 + random.IntN(5) {
					c := &client{uid: []int{stranger, servant}[k%2]}
					r.as(c.uid, func() { c.Handle = r.dial(evs.HandleOptions{GroupChanges: true, SocketOnly: k%4 < 2}) })
					clients = append(clients, c)
				}
				change := func(c *client) {
					must(t, c.Leave(ctx, append(randomGroups(random, groups), protected)...))
					must(t, c.Join(ctx, randomGroups(random, groups)...))
					if random.IntN(3) > 0 {
						if err := c.Join(ctx, protected); errors.Is(err, evs.ErrDenied) != (c.uid == stranger) {
							t.Fatalf("uid %d joins the service: %v", c.uid, err)
						}
					}
					must(t, c.Flush(ctx))
				}
				buf := make([]evs.Event, 50)
				read := func(c *client, receive func() (int, error)) {
					n, err := receive()
					must(t, err)
					for _, e := range buf[:n] {
						if e.Kind == evs.Deliver {
							c.got = append(c.got, describeMessage(&e, e.Groups()))
						}
					}
				}
				sender := r.embeddedHandle()
				send := func(to []evs.Group) {
					sent := sendDescribed(t, sender, randomGuarantee(random), to, randomPayload(random))
					for _, c := range clients {
						if haveCommonGroup(to, c.Groups()) {
							c.want = append(c.want, sent)
						}
					}
				}

				for range 20 {
					for _, c := range clients {
						if random.IntN(3) == 0 {
							change(c)
						}
					}
					for range random.IntN(400) {
						send(randomGroups(random, groups))
						if random.IntN(3) == 0 {
							send([]evs.Group{protected})
						}
					}
					awaitDelivery(t, sender)
					for _, c := range clients {
						for range random.IntN(4) {
							read(c, func() (int, error) { return c.TryReceive(buf) })
						}
					}
				}
				send([]evs.Group{group}) // All have joined it, so a surplus message shows before this one.
				for k, c := range clients {
					for len(c.got) < len(c.want) {
						read(c, func() (int, error) { return c.Receive(ctx, buf) })
					}
					wantEvents(t, k, c.got, c.want)
				}
				if r.s.counters.Behind.Load() == 0 {
					t.Error("no write was partial")
				}
			})
		})
	}
}
