// Command hello is a first program with package evs. Run it three times on one machine,
// with the arguments 1, 2 and 3. All three print the same messages in the same
// order. Stop one with Ctrl-C, and the others go on without it.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"net/netip"
	"os"
	"os/signal"
	"strconv"
	"syscall"
	"time"

	"stampede/evs"
)

func main() {
	if len(os.Args) != 2 {
		log.Fatal("usage: hello 1|2|3")
	}
	id, err := strconv.ParseUint(os.Args[1], 10, 32)
	check(err)
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	run(ctx, evs.ProcessorID(id), []byte(os.Args[1]))
}

func run(ctx context.Context, id evs.ProcessorID, name []byte) {
	multicast := netip.MustParseAddrPort("239.192.7.1:5500")
	p, err := evs.New(evs.Config{ID: id, Multicast: multicast, Expect: evs.Expected{Count: 3}, StartTogether: true})
	check(err)
	h, err := p.Handle(evs.HandleOptions{})
	check(err)
	groups := []evs.Group{evs.GroupNamed("news")}
	check(h.Join(ctx, groups...))
	fmt.Println("waiting for processors 1, 2 and 3")
	err = p.Start(ctx)
	if errors.Is(err, context.Canceled) {
		return
	}
	check(err)
	go func() {
		for range time.Tick(time.Second) {
			err := h.McastGroups(ctx, evs.Agreed, groups, []byte("hello from "), name)
			if ctx.Err() != nil {
				return
			}
			if errors.Is(err, evs.ErrWouldBlock) {
				continue // unread events have piled up: retry at the next tick
			}
			check(err)
		}
	}()
	for e, err := range h.Events(ctx) {
		if ctx.Err() != nil {
			break
		}
		check(err)
		switch e.Kind {
		case evs.Regular:
			fmt.Println("members are now", e.Config.Members)
		case evs.Deliver:
			fmt.Printf("%d: %s\n", e.Sender, e.Payload)
		}
	}
	// The signal has cancelled ctx. With that context, Leave would drop queued messages.
	check(p.Leave(context.WithoutCancel(ctx)))
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
