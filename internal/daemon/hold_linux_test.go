package daemon

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"testing"

	"stampede/evs"
	"stampede/internal/testkit/bubble"
	"stampede/internal/testkit/testenv"
)

// TestHoldOverConfigurations: the cluster waits for a program of the daemon that does not read, while another processor
// is restarted all the time. The daemon remains a member, and the program gets all messages.
func TestHoldOverConfigurations(t *testing.T) {
	testenv.NotShort(t)
	bubble.Run(t, func(t *testing.T) {
		start := func(id evs.ProcessorID) *evs.Processor {
			c := testConfig(t)
			c.ID, c.Expect.Count, c.Multicast = id, 3, netip.MustParseAddrPort("239.192.81.4:5581")
			p := startProcessor(t, c)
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
		must(t, err)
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
	})
}
