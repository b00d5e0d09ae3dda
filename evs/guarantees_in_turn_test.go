package evs_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"stampede/evs"
	"stampede/evs/evstest"
	"stampede/internal/friend"
	"stampede/internal/testkit/testenv"
)

// turn names guarantees by their first letters. Messages take them in turn.
type turn string

func (g turn) of(message int) evs.Guarantee {
	switch g[message%len(g)] {
	case 'u':
		return evs.Unordered
	case 'f':
		return evs.FIFO
	case 'a':
		return evs.Agreed
	}
	return evs.Safe
}

// send sends the messages [0, n), each with the payload indexedPayload.
func (g turn) send(ctx context.Context, h *evs.Handle, n int) error {
	to := []evs.Group{topic(0)}
	for i := range n {
		if err := h.McastGroups(ctx, g.of(i), to, indexedPayload(i)); err != nil {
			return err
		}
	}
	return nil
}

// indexedPayload returns 64 bytes that repeat the index of a message.
func indexedPayload(i int) []byte {
	return bytes.Repeat(binary.LittleEndian.AppendUint32(nil, uint32(i)), 16)
}

// startWithHistory starts three processors that have a history of so many bytes. The first is the sequencer, and stays it.
// The functions in prepare get each processor before it starts.
func startWithHistory(t *testing.T, c *evstest.Cluster, history int, prepare ...func(*evs.Processor)) (ps []*evs.Processor) {
	for id := range evs.ProcessorID(3) {
		config := c.Config(id + 1)
		config.Logger = quiet
		config.Expect.Count = 3
		config.Protocol.MoveSequencer = evs.SwitchOff
		config.Limits = evs.Limits{HistoryBytes: history, SendQueueBytes: 128 << 10, MaxMessageBytes: 20_000}
		p, err := evs.New(config)
		must(t, err)
		for _, f := range prepare {
			f(p)
		}
		go p.Start(t.Context())
		ps = append(ps, p)
	}
	time.Sleep(3 * time.Second)
	first := ps[0].Stats().Sequencer - 1
	ps[0], ps[first] = ps[first], ps[0]
	return ps
}

// wantInTurn receives the messages of turn.send. Each must come once, and only UNORDERED ones may overtake.
func wantInTurn(t *testing.T, h *evs.Handle, g turn, n int, afterReceive func(received int)) {
	t.Helper()
	ctx := testContext(t)
	seen := make([]bool, n)
	received, lastOrdered, base := 0, -1, uint64(0)
	for buf := make([]evs.Event, 7); received < n; {
		count, err := h.Receive(ctx, buf)
		must(t, err)
		afterReceive(received)
		for _, e := range buf[:count] {
			if e.Kind != evs.Deliver {
				continue
			}
			i := int(binary.LittleEndian.Uint32(e.Payload))
			if received == 0 {
				base = e.Number - uint64(i)
			}
			if !bytes.Equal(e.Payload, indexedPayload(i)) || e.Guarantee != g.of(i) || e.Number != base+uint64(i) {
				t.Fatalf("%s: message %d comes as %v, with the number %d and the payload %x", g, i, e.Guarantee, e.Number, e.Payload)
			}
			if seen[i] || e.Guarantee != evs.Unordered && i < lastOrdered {
				t.Fatalf("%s: message %d comes after %d; seen before: %v", g, i, lastOrdered, seen[i])
			}
			if e.Guarantee != evs.Unordered {
				lastOrdered = i
			}
			seen[i] = true
			received++
		}
	}
}

func countDeliveries(t *testing.T, p *evs.Processor) int {
	for _, m := range p.Metrics() {
		if m.Name == "order_deliveries" {
			return int(m.Value)
		}
	}
	t.Fatal("there is no metric order_deliveries")
	return 0
}

// In these cases a datagram needs no stamp, or gets it in the pass in which it arrives. It has 19 messages.
func TestGuaranteesInTurnShareDeliveries(t *testing.T) {
	const n = 1000
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		ps := startWithHistory(t, c, 4<<20)
		for _, x := range []struct {
			turn     turn
			from, to int
		}{
			{turn: "fu", from: 1, to: 2},
			{turn: "fu", from: 1, to: 1},
			{turn: "au", from: 0, to: 1},
			{turn: "au", from: 0, to: 0},
			{turn: "au", from: 1, to: 0},
		} {
			sender := openTopics(t, ps[x.from], evs.HandleOptions{})
			h := openTopics(t, ps[x.to], evs.HandleOptions{}, topic(0))
			time.Sleep(time.Second) // FIFO messages would wait for the stamp of the join.
			before := countDeliveries(t, ps[x.to])
			must(t, x.turn.send(t.Context(), sender, n))
			wantInTurn(t, h, x.turn, n, func(int) {})
			time.Sleep(time.Second)
			if got := countDeliveries(t, ps[x.to]) - before; got > n/4 {
				t.Errorf("%+v: %d messages have taken %d deliveries", x, n, got)
			}
			must(t, h.Close())
		}
	})
}

// At the third host the stamps come in a later pass, so each message is a delivery of its own. An item is released
// as a whole, so senders would wait long for a slow reader if items were longer.
func TestShortDeliveriesShareItemsOfLimitedSize(t *testing.T) {
	const n, maxItemBytes = 1000, 2048
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		ps := startWithHistory(t, c, 4<<20)
		sender := openTopics(t, ps[1], evs.HandleOptions{})
		h := openTopics(t, ps[2], evs.HandleOptions{}, topic(0))
		for _, g := range []turn{"au", "su", "aaaaaaaaau"} {
			must(t, g.send(t.Context(), sender, n))
			time.Sleep(20 * time.Millisecond)
			if s := h.Stats(); s.Queued > n/8 || s.Bytes > s.Queued*maxItemBytes || s.Bytes < n*64 {
				t.Errorf("%s: %d messages with %d bytes wait in %d items", g, n, s.Bytes, s.Queued)
			}
			wantInTurn(t, h, g, n, func(int) {})
		}
	})
}

func TestUnorderedMessagesInTurnNeedNoSequencer(t *testing.T) {
	const n = 40 // few enough to need no credit
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		ps := startWithHistory(t, c, 4<<20)
		hs := []*evs.Handle{openTopics(t, ps[1], evs.HandleOptions{}, topic(0)), openTopics(t, ps[2], evs.HandleOptions{}, topic(0))}
		for _, g := range []turn{"au", "ua", "su", "afau"} {
			c.Pause(100*time.Millisecond, ps[1].Stats().Sequencer)
			time.Sleep(time.Millisecond)
			must(t, g.send(t.Context(), hs[0], n))
			unordered := n / len(g)
			soon := time.Now().Add(5 * time.Millisecond)
			for _, h := range hs {
				for _, m := range collect(t, h, unordered) {
					if m.guarantee != evs.Unordered || time.Now().After(soon) {
						t.Fatalf("%s: a %v message has come, %v after the limit", g, m.guarantee, time.Since(soon))
					}
				}
			}
			for _, h := range hs {
				for _, m := range collect(t, h, n-unordered) {
					if m.guarantee == evs.Unordered {
						t.Fatalf("%s: message %d has come twice", g, m.number)
					}
				}
			}
			time.Sleep(time.Second)
		}
	})
}

// The loop copies the backlog in each pause, also in the middle of an item, and reuses its memory.
func TestGuaranteesInTurnArriveExactlyAtAReaderThatPauses(t *testing.T) {
	const n = 3000
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		ps := startWithHistory(t, c, 4<<20)
		sender := openTopics(t, ps[1], evs.HandleOptions{})
		h := openTopics(t, ps[2], evs.HandleOptions{WhenFull: evs.OverflowDisconnect}, topic(0))
		c.Disturb(evstest.Faults{Loss: 3, Duplicates: 1, Jitter: 200 * time.Microsecond})
		for _, g := range []turn{"au", "fu", "ufas", "aaaaaaaaau", "suu"} {
			var sending sync.WaitGroup
			sending.Go(func() {
				if err := g.send(t.Context(), sender, n); err != nil {
					t.Error(err)
				}
			})
			wantInTurn(t, h, g, n, func(received int) {
				if received%1000 < 7 {
					time.Sleep(50 * time.Millisecond)
				}
			})
			sending.Wait()
		}
	})
}

// Once the slow reader has got past the first burst, the sender gets credit for a few datagrams at a time.
func TestSlowReaderOfGuaranteesInTurnReleasesInSmallSteps(t *testing.T) {
	testenv.NotShort(t)
	const perMessage, settled, total = 2 * time.Millisecond, 20_000, 26_000
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		ps := startWithHistory(t, c, 4<<20)
		prompt := openTopics(t, ps[0], evs.HandleOptions{}, topic(0))
		sender := openTopics(t, ps[1], evs.HandleOptions{})
		slow := openTopics(t, ps[2], evs.HandleOptions{}, topic(0))
		ctx, cancel := context.WithCancel(t.Context())
		var programs sync.WaitGroup
		defer programs.Wait()
		defer cancel()
		programs.Go(func() { turn("aaaaaaaaau").send(ctx, sender, 2*total) })
		programs.Go(func() {
			for range slow.Events(ctx) {
				time.Sleep(perMessage)
			}
		})
		count, last := 0, time.Now()
		for _, err := range prompt.Events(ctx) {
			must(t, err)
			if silence := time.Since(last); count > settled && silence > 150*perMessage {
				t.Fatalf("after %d messages, the prompt reader has got nothing for %v", count, silence)
			}
			last = time.Now()
			count++
			if count == total {
				break
			}
		}
	})
}

// A program reads one message between sends that wait for itself, so its backlog is copied again and again. The extent of an
// empty message takes several times the bytes that the queue is charged for it. Debts would stop the sender before the
// limit of copies does.
func TestCopiedBacklogOfEmptyMessagesInTurnIsBounded(t *testing.T) {
	testenv.NotShort(t)
	const history = 3 << 20
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		ps := startWithHistory(t, c, history, func(p *evs.Processor) { friend.Of(p).RefuseDebts() })
		sender := openTopics(t, ps[1], evs.HandleOptions{})
		h := openTopics(t, ps[2], evs.HandleOptions{QueueBytes: history / 2}, topic(0))
		heap := func() int {
			var m runtime.MemStats
			runtime.GC()
			runtime.ReadMemStats(&m)
			return int(m.HeapAlloc)
		}
		before := heap()
		var sent atomic.Int64
		go func() {
			for to := []evs.Group{topic(0)}; sender.McastGroups(t.Context(), turn("au").of(int(sent.Add(1))), to) == nil; {
			}
		}()
		buf, reply := make([]evs.Event, 1), make([]byte, 10_000)
		for still := 0; still < 3; still++ { // Copies have ended when the sender has stood still for some rounds.
			last := sent.Load()
			time.Sleep(500 * time.Millisecond)
			_, err := h.Receive(t.Context(), buf)
			must(t, err)
			for i := 0; i < 300 && h.McastGroups(t.Context(), evs.Agreed, []evs.Group{topic(1)}, reply) == nil; i++ {
			}
			if grown := heap() - before; grown > 14*history { // about 11 histories are usual, and 17 if extents do not count
				t.Fatalf("%d messages wait, and the heap has grown by %d bytes", sent.Load(), grown)
			}
			if sent.Load() != last {
				still = 0
			}
		}
	})
}
