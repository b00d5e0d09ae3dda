package evs_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"net/netip"
	"sync"
	"time"

	"stampede/evs"
)

// alone starts a processor that is a cluster by itself: enough to try things.
func alone(name string) (*evs.Processor, *evs.Handle, evs.Group) {
	return member(evs.Config{Cluster: name, ID: 1}, evs.GroupNamed("news"))
}

// member starts a processor with a handle that has joined a group.
func member(c evs.Config, g evs.Group) (*evs.Processor, *evs.Handle, evs.Group) {
	ctx := context.Background()
	p, err := evs.New(c)
	if err != nil {
		log.Fatal(err)
	}
	h, err := p.Handle(evs.HandleOptions{})
	if err != nil {
		log.Fatal(err)
	}
	if err := h.Join(ctx, g); err != nil {
		log.Fatal(err)
	}
	if err := p.Start(ctx); err != nil {
		log.Fatal(err)
	}
	return p, h, g
}

// Three processors in one program form a configuration; all deliver the
// messages of all in one order.
func Example() {
	ctx := context.Background()
	peers := []netip.AddrPort{
		netip.MustParseAddrPort("127.0.0.1:7601"),
		netip.MustParseAddrPort("127.0.0.1:7602"),
		netip.MustParseAddrPort("127.0.0.1:7603"),
	}
	logs := make([]string, len(peers))
	var wg sync.WaitGroup
	for i, bind := range peers {
		wg.Go(func() {
			p, h, _ := member(evs.Config{
				Cluster: "auction", ID: evs.ProcessorID(i + 1), Expect: evs.Expected{Count: 3}, StartTogether: true,
				Bind: bind, Peers: peers, FailureTimeout: time.Minute, // no member is excluded on a busy machine
			}, evs.GroupNamed("bids"))
			defer p.Leave(context.WithoutCancel(ctx))
			if err := h.McastJoined(ctx, evs.Agreed, fmt.Appendf(nil, "bid %d", i)); err != nil {
				log.Fatal(err)
			}
			seen := 0
			for e, err := range h.Events(ctx) {
				if err != nil {
					log.Fatal(err)
				}
				if e.Kind != evs.Deliver {
					continue
				}
				logs[i] += string(e.Payload) + ";"
				if seen++; seen == len(peers) {
					break
				}
			}
		})
	}
	wg.Wait()
	fmt.Println(len(logs[0]), logs[0] == logs[1] && logs[1] == logs[2])
	// Output: 18 true
}

// A handle's first event is the configuration; then come messages.
func ExampleHandle_Receive() {
	p, h, _ := alone("example-receive")
	defer p.Close()
	ctx := context.Background()
	if err := h.McastJoined(ctx, evs.Safe, []byte("hello, "), []byte("world")); err != nil {
		log.Fatal(err)
	}
	buf := make([]evs.Event, 16)
	for messages := 0; messages == 0; {
		n, err := h.Receive(ctx, buf)
		if err != nil {
			log.Fatal(err)
		}
		for _, e := range buf[:n] {
			switch e.Kind {
			case evs.Regular:
				fmt.Println("configuration of", len(e.Config.Members))
			case evs.Deliver:
				fmt.Printf("%v message %d of %d: %s\n", e.Guarantee, e.Number, e.Sender, e.Payload)
				messages++
			}
		}
	}
	// Output:
	// configuration of 1
	// safe message 1 of 1: hello, world
}

// A program ends in good order: it cancels the goroutine that reads, waits for it, and closes the handle.
func ExampleHandle_Close() {
	p, h, _ := alone("example-close")
	defer p.Close()
	ctx, cancel := context.WithCancel(context.Background())
	arrived := make(chan struct{}, 1)
	var reader sync.WaitGroup
	reader.Go(func() {
		buf := make([]evs.Event, 16)
		for ctx.Err() == nil {
			n, err := h.Receive(ctx, buf)
			if err != nil {
				return
			}
			for _, e := range buf[:n] {
				if e.Kind == evs.Deliver {
					arrived <- struct{}{}
					fmt.Printf("%s\n", e.Payload) // The program may already be shutting down.
				}
			}
		}
	})
	if err := h.McastJoined(ctx, evs.Agreed, []byte("still intact")); err != nil {
		log.Fatal(err)
	}
	<-arrived

	cancel()
	reader.Wait()
	if err := h.Close(); err != nil {
		log.Fatal(err)
	}
	// Output: still intact
}

// The memory of the message is the caller's again with the event Released. Encryption would copy the message, so
// this processor is insecure, and stays on loopback.
func ExampleHandle_McastZeroCopy() {
	p, h, g := member(evs.Config{Cluster: "example-lend", ID: 1, Insecure: true, Bind: netip.MustParseAddrPort("127.0.0.1:0")}, evs.GroupNamed("news"))
	defer p.Close()
	ctx := context.Background()
	page := make([]byte, 256<<10)
	number, err := h.McastZeroCopy(ctx, evs.Agreed, []evs.Group{g}, [][]byte{page})
	if err != nil {
		log.Fatal(err)
	}
	for e, err := range h.Events(ctx) {
		if err != nil {
			log.Fatal(err)
		}
		if e.Kind == evs.Released && e.Number == number {
			fmt.Println("may be used again")
			break
		}
	}
	// Output: may be used again
}

// A replicated counter that lives on the loop's goroutine.
func ExampleHandle_Serve() {
	p, h, g := alone("example-serve")
	defer p.Close()
	ctx := context.Background()
	for range 3 {
		if err := h.McastGroups(ctx, evs.Agreed, []evs.Group{g}, []byte("+1")); err != nil {
			log.Fatal(err)
		}
	}
	done := errors.New("done")
	counter := 0
	err := h.Serve(ctx, func(events []evs.Event) error {
		for _, e := range events {
			if e.Kind == evs.Deliver {
				counter++
			}
		}
		if counter == 3 {
			return done
		}
		return nil
	})
	fmt.Println(counter, err)
	// Output: 3 done
}

// Poll never waits, so the program calls it in a loop. Here each message causes the next one.
func ExampleHandle_Poll() {
	p, h, _ := alone("example-poll")
	defer p.Close()
	send := func(count byte) {
		if err := h.TryMcastJoined(evs.Agreed, []byte{count}); err != nil { // the next Poll sends it
			log.Fatal(err)
		}
	}
	send(3)
	events := make([]evs.Event, 64)
	for {
		n, err := h.Poll(events)
		if err != nil {
			log.Fatal(err)
		}
		for _, e := range events[:n] {
			if e.Kind != evs.Deliver {
				continue
			}
			count := e.Payload[0]
			if count == 0 {
				return
			}
			fmt.Println(count)
			send(count - 1)
		}
	}
	// Output:
	// 3
	// 2
	// 1
}

// A sender need not have joined, nor wait.
func ExampleHandle_TryMcastGroups() {
	p, listener, g := alone("example-try")
	defer p.Close()
	sender, err := p.Handle(evs.HandleOptions{})
	if err != nil {
		log.Fatal(err)
	}
	for sent := false; !sent; {
		switch err := sender.TryMcastGroups(evs.Agreed, []evs.Group{g}, []byte("from outside")); {
		case err == nil:
			sent = true
		case errors.Is(err, evs.ErrQueueFull): // the send queue is full: do something else first
		default:
			log.Fatal(err)
		}
	}
	for e, err := range listener.Events(context.Background()) {
		if err != nil {
			log.Fatal(err)
		}
		if e.Kind == evs.Deliver {
			fmt.Println(string(e.Payload), len(e.Groups()))
			break
		}
	}
	// Output: from outside 1
}

// A program uses the processor of a daemon like one of its own. When the daemon is
// restarted, the program dials again.
func ExampleDial() {
	ctx := context.Background()
	follow := func() error {
		h, err := evs.Dial(ctx, "", evs.HandleOptions{})
		if err != nil {
			return err
		}
		defer h.Close()
		if err := h.Join(ctx, evs.GroupNamed("news")); err != nil {
			return err
		}
		for e, err := range h.Events(ctx) {
			if err != nil {
				return err
			}
			if e.Kind == evs.Deliver {
				fmt.Printf("%d: %s\n", e.Sender, e.Payload)
			}
		}
		return nil
	}
	for {
		err := follow()
		if errors.Is(err, evs.ErrDisconnected) { // an operator has put this program out
			log.Fatal(err)
		}
		log.Print(err)
		time.Sleep(time.Second)
	}
}
