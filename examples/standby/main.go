// Command standby is one copy of a service that enters orders into a book in memory. One copy is the primary, which
// answers the orders, and the others are hot standbys. README.md explains how they take over and catch up.
package main

import (
	"context"
	"flag"
	"log"
	"os"
	"os/signal"
	"syscall"

	"stampede/evs"
)

func main() {
	copies := flag.Int("copies", 3, "how many copies of this program the cluster has, one on each host")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	h, err := evs.Dial(ctx, "", evs.HandleOptions{GroupChanges: true})
	if err != nil {
		log.Fatal(err)
	}

	// A copy that has lost its daemon has missed orders. So it ends, and starts again without a book.
	s := &standby{h: h, copies: *copies, book: newBook(), log: log.Default()}
	err = s.run(ctx)
	log.Printf("ending with %v", s.book)
	if ctx.Err() == nil {
		log.Fatal(err)
	}
	if err := h.Close(); err != nil {
		log.Print(err) // The last answers may be lost, but the gateways repeat their orders.
	}
}
