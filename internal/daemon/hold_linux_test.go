package daemon

import (
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"testing"
	"time"

	"stampede/evs"
	"stampede/internal/proof/testenv"
)

// TestHoldOverConfigurations: the cluster waits for a program of the daemon that does not read, while another processor
// is restarted all the time. The daemon remains a member, and the program gets all messages.
func TestHoldOverConfigurations(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	config := func(id evs.ProcessorID) evs.Config {
		return evs.Config{
			ID: id, Logger: slog.New(slog.NewTextHandler(os.Stdout, nil)).With("p", id), Cluster: fmt.Sprintf("hold-%d", os.Getpid()), Expect: evs.Expected{Count: 3},
			FailureTimeout: 5 * time.Second, // a busy machine must not exclude anybody
			Multicast:      netip.MustParseAddrPort("239.192.81.4:5581"),
		}
	}
	start := func(id evs.ProcessorID) *evs.Processor {
		p, err := evs.New(config(id))
		if err == nil {
			err = p.Start(testContext(t))
		}
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { p.Close() })
		return p
	}
	together := func(p *evs.Processor, ids ...evs.ProcessorID) {
		eventually(t, fmt.Sprintf("processor %d is with %v", p.Self().ID, ids), func() bool {
			return slices.EqualFunc(p.Configuration().Members, ids, func(m evs.Member, id evs.ProcessorID) bool { return m.ID == id })
		})
	}
	r := serve(t, start(1), ServerOptions{})
	other := start(3)
	together(other, 1, 3)
	slow := r.dial(evs.HandleOptions{WhenFull: evs.OverflowBlock})
	sender, err := other.Handle(evs.HandleOptions{})
	if err != nil {
		t.Fatal(err)
	}
	sent := 0
	send := func(size int) error {
		b := append(strconv.AppendInt(nil, int64(sent), 10), make([]byte, size)...)
		err := sender.TryMcastGroups(evs.Agreed, []evs.Group{group}, b)
		if err == nil {
			sent++
		}
		return err
	}
	for range 12 {
		for range 100 { // what the sockets do not hold waits at the daemon
			send(50_000)
		}
		p := start(2)
		together(other, 1, 2, 3)
		if err := p.Leave(testContext(t)); err != nil && !errors.Is(err, evs.ErrUnconfirmed) { // it has sent nothing that matters
			t.Fatal(err)
		}
		together(other, 1, 3)
	}
	for k, m := range receive(t, slow, sent) {
		if want := strconv.Itoa(k) + "\x00"; m[:len(want)] != want {
			t.Fatalf("message %d of %d begins with %q", k, sent, m[:10])
		}
	}
}
