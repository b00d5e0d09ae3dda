package replica_test

import (
	"context"
	"fmt"
	"log"

	"stampede/evs/replica"
)

// user is what a caller keeps between its requests, for example in a cookie.
type user struct {
	ID      replica.ClientID
	History string
}

func newUser(ctx context.Context, r *replica.Replica) (user, error) {
	id, err := r.NewClient(ctx)
	if err != nil {
		return user{}, err
	}
	return user{ID: id, History: r.Status().History}, nil
}

// do is DoAs, but refuses an ID of another history, which may belong to somebody else by now.
func (u user) do(ctx context.Context, r *replica.Replica, number uint64, command []byte) ([]byte, error) {
	history := r.Status().History
	if history == "" { // The replica is new, and has yet to join the service.
		if err := r.Read(ctx, func() {}); err != nil {
			return nil, err
		}
		history = r.Status().History
	}
	if history != u.History {
		return nil, replica.ErrForgotten
	}
	return r.DoAs(ctx, u.ID, number, command)
}

// A user repeats a request, which takes effect once.
func ExampleReplica_DoAs() {
	ctx := context.Background()
	var r *replica.Replica // from replica.Open
	u, err := newUser(ctx, r)
	if err != nil {
		log.Fatal(err)
	}
	for range 2 {
		count, err := u.do(ctx, r, 1, []byte("apples"))
		fmt.Println(string(count), err)
	}
}
