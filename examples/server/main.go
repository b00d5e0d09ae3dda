// Command server answers each message to the group "requests" with a copy to the group "replies". Ctrl-C ends it.
package main

import (
	"context"
	"errors"
	"log"
	"net/netip"
	"os"
	"os/signal"
	"syscall"

	"stampede/evs"
)

var requests, replies = evs.GroupNamed("requests"), evs.GroupNamed("replies")

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, stop) // A second signal ends the program at once, even while a reply waits.
	p, err := evs.New(evs.Config{ID: 1, Multicast: netip.MustParseAddrPort("239.192.7.8:5500")})
	check(err)
	h, err := p.Handle(evs.HandleOptions{})
	check(err)
	check(h.Join(ctx, requests))
	check(p.Start(ctx))
	err = serve(ctx, h)
	check(p.Leave(context.WithoutCancel(ctx)))
	check(err)
}

// serve answers requests until ctx ends.
func serve(ctx context.Context, h *evs.Handle) error {
	live := context.WithoutCancel(ctx) // A request that was received gets its reply.
	for e, err := range h.Events(ctx) {
		if err != nil {
			return err
		}
		if e.Kind != evs.Deliver {
			continue
		}
		err = h.McastGroups(live, evs.Agreed, []evs.Group{replies}, e.Payload)
		if errors.Is(err, evs.ErrWouldBlock) {
			log.Print("overloaded: dropped a reply")
		} else if err != nil {
			return err
		}
	}
	return nil
}

func check(err error) {
	if err != nil && !errors.Is(err, context.Canceled) {
		log.Fatal(err)
	}
}
