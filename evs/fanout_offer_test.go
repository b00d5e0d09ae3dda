package evs_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"stampede/evs"
	"stampede/evs/evstest"
	"stampede/internal/testkit/testenv"
)

func topic(k int) evs.Group { return evs.GroupNamed(fmt.Sprint("topic ", k)) }

// topicMessage is a message of a test with many groups.
type topicMessage struct {
	to      []evs.Group
	payload []byte
	number  atomic.Uint64 // as its first receiver has seen it
}

func (m *topicMessage) matches(e *evs.Event) bool {
	m.number.CompareAndSwap(0, e.Number)
	return e.Number == m.number.Load() && slices.Equal(e.Groups(), m.to) && bytes.Equal(e.Payload, m.payload)
}

// openTopics opens a handle that has joined some groups.
func openTopics(t *testing.T, p *evs.Processor, o evs.HandleOptions, groups ...evs.Group) *evs.Handle {
	h, err := p.Handle(o)
	testenv.Must(t, err)
	testenv.Must(t, h.Join(t.Context(), groups...))
	return h
}

// startPair starts two processors, and returns a handle of the first, and the second.
func startPair(t *testing.T, c *evstest.Cluster, configure func(*evs.Config)) (sender *evs.Handle, p *evs.Processor) {
	for id := range evs.ProcessorID(2) {
		config := c.Config(id + 1)
		configure(&config)
		var err error
		p, err = evs.New(config)
		testenv.Must(t, err)
		testenv.Must(t, p.Start(t.Context()))
		if sender == nil {
			sender = openTopics(t, p, evs.HandleOptions{})
		}
	}
	time.Sleep(2 * time.Second)
	return sender, p
}

// Handles with overlapping groups read in all ways. Some pause, so that the loop copies their queues, also in the middle
// of an item, and reuses the memory.
func TestInterleavedGroupsArriveExactly(t *testing.T) {
	testenv.OnRequest(t)
	for seed, test := range []struct {
		handles, groups, mtu int
		compress             evs.Compression
	}{
		{handles: 2, groups: 3, mtu: 1500},
		{handles: 3, groups: 3, mtu: 1500, compress: evs.CompressS2},
		{handles: 5, groups: 8, mtu: 9000},
		{handles: 64, groups: 64, mtu: 1500},
		{handles: 65, groups: 100, mtu: 9000, compress: evs.CompressS2},
		{handles: 1000, groups: 1000, mtu: 1500}, // more sets than get an id
	} {
		t.Run(fmt.Sprint(test.handles, " handles"), func(t *testing.T) {
			evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
				random := rand.New(rand.NewPCG(uint64(seed), 0))
				some := func() (groups []evs.Group) {
					for range max(1, random.IntN(6)-2) {
						groups = append(groups, topic(random.IntN(test.groups)))
					}
					return groups
				}
				sender, p := startPair(t, c, func(config *evs.Config) {
					config.MTU = test.mtu
					config.Compress = test.compress
					config.Limits.MaxMessageBytes = 16 << 10
					config.Limits.HistoryBytes = 8 << 20
				})
				messages := make([]topicMessage, 12000)
				for i := range messages {
					m := &messages[i]
					m.to = some()
					if i > 0 && random.IntN(3) == 0 {
						m.to = messages[i-1].to
					}
					m.payload = bytes.Repeat([]byte{byte(i), byte(i >> 8)}, random.IntN([]int{3, 40, 3, 900}[i/1000%4]))
				}
				last := []evs.Group{topic(-1)}
				messages[len(messages)-1].to = last

				var readers sync.WaitGroup
				for k := range test.handles {
					o := evs.HandleOptions{AllGroups: k == 2, WhenFull: evs.OverflowDisconnect}
					joined := append(some(), last...)
					h := openTopics(t, p, o, joined...)
					var want []*topicMessage
					for i := range messages {
						if o.AllGroups || slices.ContainsFunc(messages[i].to, func(g evs.Group) bool { return slices.Contains(joined, g) }) {
							want = append(want, &messages[i])
						}
					}
					readers.Go(func() { readExactly(t, h, k, want) })
				}
				for i := range messages {
					m := &messages[i]
					testenv.Must(t, sender.McastGroups(t.Context(), evs.Agreed, m.to, m.payload))
					if i%500 == 0 {
						time.Sleep(7 * time.Millisecond)
					}
				}
				readers.Wait()
				for i := range messages {
					if n, end := messages[i].number.Load(), messages[len(messages)-1].number.Load(); n != 0 && end-n != uint64(len(messages)-1-i) {
						t.Fatalf("message %d has the number %d, and the last one %d", i, n, end)
					}
				}
			})
		})
	}
}

// readExactly checks that a handle gets the wanted messages. k chooses how it reads. It checks the events of Receive
// after its pauses, because they must stay valid.
func readExactly(t *testing.T, h *evs.Handle, k int, want []*topicMessage) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
	defer cancel()
	buf := make([]evs.Event, 1+(k+2)*(k+2)%100)
	for calls := 0; len(want) > 0; calls++ {
		var n int
		var err error
		if k%3 == 1 && calls%4 != 0 {
			for buf[0], err = range h.Events(ctx) {
				n = 1
				break
			}
		} else {
			n, err = h.Receive(ctx, buf)
		}
		if err != nil {
			t.Errorf("handle %d lacks %d messages: %v", k, len(want), err)
			return
		}
		if k%4 < 2 && calls%10 == 2 {
			time.Sleep(50 * time.Millisecond)
		}
		for _, e := range buf[:n] {
			if e.Kind != evs.Deliver {
				continue
			}
			if !want[0].matches(&e) {
				t.Errorf("handle %d has got message %d to %v, want one to %v", k, e.Number, e.Groups(), want[0].to)
				return
			}
			want = want[1:]
		}
	}
}

// sendInTurn sends rounds of messages of 16 bytes to count groups, and waits for their delivery.
func sendInTurn(t *testing.T, sender *evs.Handle, count, rounds int) {
	for i := range count * rounds {
		testenv.Must(t, sender.McastGroups(t.Context(), evs.Agreed, []evs.Group{topic(i % count)}, make([]byte, 16)))
	}
	time.Sleep(time.Second)
}

// If only its own messages counted, the items and extents of a stalled handle would take many times its limit.
func TestQueueCountsWholeDatagramsOfInterleavedGroups(t *testing.T) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		const groups, limit, frameBytes = 30, 256 << 10, 24
		sender, p := startPair(t, c, func(config *evs.Config) { config.MTU = 1500 })
		stalled := openTopics(t, p, evs.HandleOptions{WhenFull: evs.OverflowDisconnect, QueueBytes: limit}, topic(0))
		const rounds = limit / (groups * frameBytes)
		sendInTurn(t, sender, groups, rounds/2)
		if s := stalled.Stats(); s.Bytes < limit*4/10 || s.Bytes > limit*6/10 || s.Queued > rounds/2 {
			t.Errorf("after datagrams of %d bytes, the queue has %d bytes in %d entries", limit/2, s.Bytes, s.Queued)
		}
		sendInTurn(t, sender, groups, rounds)
		sendInTurn(t, sender, groups, 1) // The limit is checked when more arrives.
		if _, err := stalled.TryReceive(make([]evs.Event, 1)); !errors.Is(err, evs.ErrSlow) {
			t.Errorf("after datagrams of %d bytes, the handle has the error %v", limit*3/2, err)
		}
	})
}
