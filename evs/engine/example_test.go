package engine_test

import (
	"errors"
	"fmt"
	"log"
	"net/netip"
	"slices"
	"sync"
	"time"

	"stampede/evs/engine"
)

func ids(members []engine.Member) (list []engine.ID) {
	for _, m := range members {
		list = append(list, m.ID)
	}
	return list
}

// Three processors run in virtual time, on a network without delay. Each greets the others in each
// configuration. After one second, processor 3 crashes.
func Example() {
	addresses := []netip.AddrPort{
		netip.MustParseAddrPort("10.0.0.1:1"), netip.MustParseAddrPort("10.0.0.2:1"), netip.MustParseAddrPort("10.0.0.3:1"),
	}
	var running []*engine.Processor
	for i, a := range addresses {
		p, err := engine.New(engine.Config{ID: engine.ID(i + 1), Address: a, Peers: addresses})
		if err != nil {
			log.Fatal(err)
		}
		running = append(running, p)
	}

	seen := make([][]string, len(running))
	for now := time.Duration(0); now < 2*time.Second; now += time.Millisecond {
		if now == time.Second {
			running = running[:2]
		}
		for i, p := range running {
			for _, d := range p.Step(now) {
				if to := slices.Index(addresses, d.To); to < len(running) {
					running[to].Receive(now, addresses[i], d.Bytes)
				}
			}
			for e := range p.Events() {
				switch e.Kind {
				case engine.Deliver:
					seen[i] = append(seen[i], fmt.Sprintf("%d says %s", e.Sender.ID, e.Payload))
				case engine.Transitional:
					seen[i] = append(seen[i], fmt.Sprint("lost ", ids(e.Config.Left)))
				case engine.Regular:
					seen[i] = append(seen[i], fmt.Sprint("members ", ids(e.Config.Members)))
					if _, err := p.Send(engine.Agreed, []byte("hello")); err != nil {
						log.Fatal(err)
					}
				case engine.Warning:
					log.Print(e.Text)
				}
			}
		}
	}

	for _, line := range seen[0] {
		fmt.Println(line)
	}
	fmt.Println("processor 2 has seen the same:", slices.Equal(seen[0], seen[1]))
	// Output:
	// members [1 2 3]
	// 1 says hello
	// 2 says hello
	// 3 says hello
	// lost [3]
	// members [1 2]
	// 1 says hello
	// 2 says hello
	// processor 2 has seen the same: true
}

// Three goroutines run one processor each, with channels as their network. Each sends 100 messages.
// Processor 3 leaves when it has delivered all 300. The others notice that, and then leave, too.
func Example_channels() {
	type arrival struct {
		from  netip.AddrPort
		bytes []byte
	}
	addresses := []netip.AddrPort{
		netip.MustParseAddrPort("10.0.0.1:1"), netip.MustParseAddrPort("10.0.0.2:1"), netip.MustParseAddrPort("10.0.0.3:1"),
	}
	network := map[netip.AddrPort]chan arrival{}
	for _, a := range addresses {
		network[a] = make(chan arrival, 128)
	}

	run := func(id engine.ID, self netip.AddrPort) (delivered []string) {
		p, err := engine.New(engine.Config{
			ID: id, Address: self, Peers: addresses, Expect: 3, StartTogether: true, FailureTimeout: time.Minute,
		})
		if err != nil {
			log.Fatal(err)
		}
		for n := range 100 { // they wait in the queue for the first configuration
			if _, err := p.Send(engine.Safe, fmt.Appendf(nil, "%d from %d", n, id)); err != nil {
				log.Fatal(err)
			}
		}
		start := time.Now()
		for {
			for _, d := range p.Step(time.Since(start)) {
				select {
				case network[d.To] <- arrival{self, d.Bytes}:
				default: // the channel is full: the datagram is lost, and will be sent again
				}
			}
			for e := range p.Events() {
				switch {
				case e.Kind == engine.Deliver:
					if delivered = append(delivered, string(e.Payload)); id == 3 && len(delivered) == 300 {
						p.Leave()
					}
				case e.Kind == engine.Regular && len(e.Config.Left) > 0:
					p.Leave()
				}
			}
			if err := p.Err(); errors.Is(err, engine.ErrLeft) || errors.Is(err, engine.ErrUnconfirmed) {
				return delivered
			} else if err != nil {
				log.Fatal(err)
			}
			select {
			case a := <-network[self]:
				p.Receive(time.Since(start), a.from, a.bytes)
			case <-time.After(p.Deadline() - time.Since(start)):
			}
		}
	}

	var delivered [3][]string
	var wg sync.WaitGroup
	for i, a := range addresses {
		wg.Go(func() { delivered[i] = run(engine.ID(i+1), a) })
	}
	wg.Wait()
	for i, list := range delivered {
		fmt.Printf("processor %d: %d messages, in the order of processor 1: %v\n", i+1, len(list), slices.Equal(list, delivered[0]))
	}
	// Output:
	// processor 1: 300 messages, in the order of processor 1: true
	// processor 2: 300 messages, in the order of processor 1: true
	// processor 3: 300 messages, in the order of processor 1: true
}

// New names each mistake.
func ExampleNew() {
	_, err := engine.New(engine.Config{Address: netip.MustParseAddrPort("10.0.0.1:1"), Multicast: true, Key: []byte("secret")})
	fmt.Println(err)
	// Output:
	// engine: Config.ID is 0: give each processor a number of its own, from 1
	// engine: Config.Key has 6 bytes: use 32 bytes from crypto/rand, or nil for no encryption
}
