package replica_test

import (
	"context"
	"encoding/gob"
	"fmt"
	"io"
	"log"
	"net/netip"
	"strconv"

	"stampede/evs"
	"stampede/evs/replica"
)

// counters is the state of the service: how often each name was given.
type counters map[string]int64

func (c counters) Apply(name []byte) []byte {
	c[string(name)]++
	return strconv.AppendInt(nil, c[string(name)], 10)
}
func (c counters) Snapshot(w io.Writer) error { return gob.NewEncoder(w).Encode(c) }
func (c counters) Restore(r io.Reader) error  { clear(c); return gob.NewDecoder(r).Decode(&c) }

// Three replicas, here in one program, count together.
func Example() {
	ctx := context.Background()
	peers := []netip.AddrPort{
		netip.MustParseAddrPort("127.0.0.1:7621"),
		netip.MustParseAddrPort("127.0.0.1:7622"),
		netip.MustParseAddrPort("127.0.0.1:7623"),
	}
	var replicas []*replica.Replica
	for i, bind := range peers {
		p, err := evs.New(evs.Config{Cluster: "example", ID: evs.ProcessorID(i + 1), Bind: bind, Peers: peers})
		if err != nil {
			log.Fatal(err)
		}
		defer p.Close()
		h, err := p.Handle(evs.HandleOptions{})
		if err != nil {
			log.Fatal(err)
		}
		// A real service has Dir as well.
		r, err := replica.Open(ctx, h, counters{}, replica.Options{Name: "counters", InMemory: true, Voters: []evs.ProcessorID{1, 2, 3}})
		if err != nil {
			log.Fatal(err)
		}
		defer r.Close()
		if err := p.Start(ctx); err != nil {
			log.Fatal(err)
		}
		replicas = append(replicas, r)
	}
	for _, r := range replicas {
		count, err := r.Do(ctx, []byte("apples"))
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println(string(count))
	}
	// Output:
	// 1
	// 2
	// 3
}
