// Command echo measures a round trip in agreed order, with Handle.Poll. Run it twice on one
// machine, with the arguments 1 and 2. Processor 2 sends requests, and 1 answers them.
package main

import (
	"context"
	"fmt"
	"log"
	"net/netip"
	"os"
	"slices"
	"time"

	"stampede/evs"
)

const roundTrips = 1000

var (
	requests = []evs.Group{evs.GroupNamed("requests")}
	replies  = []evs.Group{evs.GroupNamed("replies")}
	peers    = []netip.AddrPort{netip.MustParseAddrPort("127.0.0.1:5501"), netip.MustParseAddrPort("127.0.0.1:5502")}
)

func main() {
	var err error
	switch {
	case slices.Equal(os.Args[1:], []string{"1"}):
		err = run(1, requests, answer)
	case slices.Equal(os.Args[1:], []string{"2"}):
		err = run(2, replies, ask)
	default:
		log.Fatal("usage: echo 1|2")
	}
	if err != nil {
		log.Fatal(err)
	}
}

func run(id evs.ProcessorID, receives []evs.Group, role func(*evs.Handle) error) error {
	ctx := context.Background()
	p, err := evs.New(evs.Config{
		ID: id, Bind: peers[id-1], Peers: peers, Expect: evs.Expected{Count: 2}, StartTogether: true,
		FailureTimeout: 10 * time.Second, // a request that is lost in a partition is not repeated
	})
	if err != nil {
		return err
	}
	defer p.Close()
	h, err := p.Handle(evs.HandleOptions{})
	if err != nil {
		return err
	}
	if err := h.Join(ctx, receives...); err != nil {
		return err
	}
	if err := p.Start(ctx); err != nil {
		return err
	}
	if err := role(h); err != nil {
		return err
	}
	return p.Leave(context.WithoutCancel(ctx))
}

// answer replies to each request. The reply leaves with the next Poll.
func answer(h *evs.Handle) error {
	events := make([]evs.Event, 64)
	for answered := 0; answered < roundTrips; {
		n, err := h.Poll(events)
		if err != nil {
			return err
		}
		for i := range events[:n] {
			if e := &events[i]; e.Kind == evs.Deliver {
				if err := h.TryMcastGroups(evs.Agreed, replies, e.Payload); err != nil {
					return err
				}
				answered++
			}
		}
	}
	return nil
}

// ask sends one request at a time, and prints the median time until the reply.
func ask(h *evs.Handle) error {
	events, request := make([]evs.Event, 1), make([]byte, 64)
	times := make([]time.Duration, roundTrips)
	for i := range times {
		sent := time.Now()
		if err := h.TryMcastGroups(evs.Agreed, requests, request); err != nil {
			return err
		}
		for answered := false; !answered; {
			n, err := h.Poll(events)
			if err != nil {
				return err
			}
			answered = n == 1 && events[0].Kind == evs.Deliver
		}
		times[i] = time.Since(sent)
	}
	slices.Sort(times)
	_, err := fmt.Println("median round trip:", times[roundTrips/2])
	return err
}
