package replica_test

import (
	"context"
	"fmt"
	"log"
	"net/netip"

	"stampede/evs"
	"stampede/evs/replica"
)

// One goroutine sends commands without waiting, and then receives their results in order. The Machine is that of the
// package's example.
func ExampleStream() {
	ctx := context.Background()
	self := netip.MustParseAddrPort("127.0.0.1:7625")
	p, err := evs.New(evs.Config{Cluster: "example", ID: 1, Bind: self, Peers: []netip.AddrPort{self}})
	if err != nil {
		log.Fatal(err)
	}
	defer p.Close()
	if err := p.Start(ctx); err != nil {
		log.Fatal(err)
	}
	h, err := p.Handle(evs.HandleOptions{})
	if err != nil {
		log.Fatal(err)
	}
	r, err := replica.Open(ctx, h, counters{}, replica.Options{Name: "counters", InMemory: true, Voters: []evs.ProcessorID{1}})
	if err != nil {
		log.Fatal(err)
	}
	defer r.Close()

	s := r.NewStream()
	defer s.Close()
	names := []string{"apples", "pears", "apples"}
	for _, name := range names { // beyond replica.Window commands, Send waits for Receive
		if _, err := s.Send(ctx, []byte(name)); err != nil {
			log.Fatal(err)
		}
	}
	for _, name := range names {
		result, err := s.Receive(ctx)
		if err != nil {
			log.Fatal(err)
		}
		fmt.Printf("command %d: %s %s\n", result.Number, name, result.Data)
	}
	// Output:
	// command 1: apples 1
	// command 2: pears 1
	// command 3: apples 2
}
