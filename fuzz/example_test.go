package fuzz_test

import (
	"fmt"
	"math/rand/v2"

	"stampede/fuzz"
	"stampede/wire"
)

// A valid datagram is bent three times. A receiver must refuse each result, or cope with it.
func ExampleBend() {
	r := rand.New(rand.NewPCG(2, 0))
	b := fuzz.Datagram(r, 7)
	v := wire.Validator{Cluster: 7}
	for range 3 {
		bent, what := fuzz.Bend(r, b)
		var h wire.Header
		fmt.Println(what, "->", v.Check(bent, &h).String())
	}
	// Output:
	// hello.list_count: 2 becomes 32768 -> bad_body
	// hello.lists: entry 1 is there twice -> bad_body
	// hello.padding: 31 bytes more -> ok
}

// A program under test gets one conversation many times, each time with a few other changes.
func ExampleMutate() {
	r := rand.New(rand.NewPCG(1, 0))
	v := wire.Validator{Cluster: 7}
	receive := func(p fuzz.Packet) {
		if verdict := v.Check(p.Bytes, new(wire.Header)); verdict != wire.OK && p.Change == "" {
			fmt.Println("a datagram without a change is refused:", verdict)
		}
	}
	conversation := fuzz.Conversation(r, 7)
	for range 100 {
		for _, p := range fuzz.Mutate(r, conversation) {
			receive(p)
		}
	}
	fmt.Println("it begins with a", wire.Kind(conversation[0].Bytes[1]), "from", conversation[0].From)
	// Output: it begins with a join from 127.0.0.1:1
}
