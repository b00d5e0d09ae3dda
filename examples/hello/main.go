// Command hello is a first program with package evs. Run it three times on one machine,
// with the arguments 1, 2 and 3. All three print the same messages in the same
// order. Stop one, and the others go on without it.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"net/netip"
	"os"
	"strconv"
	"time"

	"stampede/evs"
)

func main() {
	if len(os.Args) != 2 {
		log.Fatal("usage: hello 1|2|3")
	}
	id, err := strconv.ParseUint(os.Args[1], 10, 32)
	if err != nil {
		log.Fatal(err)
	}
	log.Fatal(run(context.Background(), evs.ProcessorID(id)))
}

func run(ctx context.Context, id evs.ProcessorID) error {
	p, err := evs.New(evs.Config{
		ID:            id,
		Expect:        evs.Expected{Count: 3},
		StartTogether: true, // Start waits until all three are there
		Multicast:     netip.MustParseAddrPort("239.192.7.1:5500"),
	})
	if err != nil {
		return err
	}
	defer p.Close()
	h, err := p.Handle(evs.HandleOptions{})
	if err != nil {
		return err
	}
	if err := h.Join(ctx, evs.GroupNamed("news")); err != nil {
		return err
	}
	fmt.Println("waiting for processors 1, 2 and 3")
	if err := p.Start(ctx); err != nil {
		return err
	}
	go func() {
		for range time.Tick(time.Second) {
			err := h.McastJoined(ctx, evs.Agreed, fmt.Appendf(nil, "hello from %d", id))
			if errors.Is(err, evs.ErrWouldBlock) {
				continue // unread events have piled up: retry at the next tick
			}
			if err != nil {
				log.Fatal(err)
			}
		}
	}()
	for e, err := range h.Events(ctx) {
		if err != nil {
			return err
		}
		switch e.Kind {
		case evs.Regular:
			fmt.Println("members are now", e.Config.Members)
		case evs.Deliver:
			fmt.Printf("%d: %s\n", e.Sender, e.Payload)
		}
	}
	return nil
}
