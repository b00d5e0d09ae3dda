package client_test

import (
	"context"
	"fmt"
	"log"

	"stampede/evs/replica/client"
)

// One goroutine keeps 1000 commands in flight.
func ExampleClient() {
	ctx := context.Background()
	c, err := client.Connect(ctx, client.Options{Addresses: []string{"node1:7000", "node2:7000", "node3:7000"}, Service: "book"})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	send := func() {
		if _, err := c.Send(ctx, []byte("buy 1")); err != nil {
			log.Fatal(err)
		}
	}
	for range 1000 {
		send()
	}
	for result, err := range c.Results(ctx) {
		if err != nil {
			log.Fatal(err)
		}
		fmt.Printf("command %d: %s\n", result.Number, result.Data)
		send()
	}
}
