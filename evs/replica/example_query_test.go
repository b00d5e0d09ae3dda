package replica_test

import (
	"context"
	"fmt"
	"io"
	"log"
	"net"
	"os"

	"stampede/evs/replica"
	"stampede/evs/replica/client"
)

// A replica answers queries for a counter, and another program asks for one.
func ExampleAccess_query() {
	var (
		ctx      = context.Background()
		state    counters         // the state machine of r
		r        *replica.Replica // from replica.Open
		listener net.Listener     // from net.Listen
	)

	// In each replica:
	query := func(name []byte) func(io.Writer) error {
		count := state[string(name)] // Commands wait for this copy, but not for the writing.
		return func(w io.Writer) error {
			_, err := fmt.Fprintln(w, count)
			return err
		}
	}
	go r.Serve(ctx, listener, func(net.Conn) replica.Access { return replica.Access{Query: query} })

	// In a client:
	reader, err := client.NewReader(client.Options{Addresses: []string{"node1:7000", "node2:7000", "node3:7000"}})
	if err != nil {
		log.Fatal(err)
	}
	defer reader.Close()
	if _, err := reader.Query(ctx, []byte("apples"), os.Stdout); err != nil {
		log.Fatal(err)
	}
}
