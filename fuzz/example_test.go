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
