// Command standby is one copy of a service that enters orders into a book in memory. One copy is the primary, which
// answers the orders, and the others are hot standbys. README.md explains how they take over and catch up.
package main

import (
	"context"
	"errors"
	"flag"
	"log"
	"os"
	"os/signal"
	"syscall"
	"time"

	"stampede/evs"
)

// disconnected is the exit status after an operator's disconnect, as in the command stampede. systemd does not restart the copy then.
const disconnected = 6

func main() {
	copies := flag.Int("copies", 3, "how many copies of this program the cluster has, one on each host")
	flag.Parse()
	if flag.NArg() > 0 {
		log.Fatalf("%q is no flag", flag.Arg(0))
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()

	err := session(ctx, *copies)
	for evs.Temporary(err) {
		log.Print(err)
		time.Sleep(time.Second)
		err = session(ctx, *copies)
	}
	log.Print(err)
	if errors.Is(err, evs.ErrDisconnected) {
		os.Exit(disconnected)
	}
	if ctx.Err() == nil {
		os.Exit(1)
	}
}

// session is one life of the copy. The copy has missed orders since its last life, so it begins without a book.
func session(ctx context.Context, copies int) error {
	h, err := evs.Dial(ctx, "", evs.HandleOptions{GroupChanges: true})
	if err != nil {
		return err
	}
	s := &standby{h: h, copies: copies, book: newBook(), log: log.Default()}
	err = s.run(ctx)
	log.Printf("ending with %v", s.book)
	return errors.Join(err, h.Close()) // Close tells whether the last sends may be lost.
}
