package evs_test

import (
	"bytes"
	"context"
	"testing"
	"time"

	"stampede/evs"
	"stampede/evs/evstest"
)

// startLimited starts one of three processors. It returns a handle for each of the groups.
func startLimited(t *testing.T, config evs.Config, limits evs.Limits, groups ...evs.Group) (p *evs.Processor, handles []*evs.Handle) {
	config.Logger = quiet
	config.Expect.Count = 3
	config.Limits = limits
	p, err := evs.New(config)
	must(t, err)
	for _, g := range groups {
		h, err := p.Handle(evs.HandleOptions{})
		must(t, err)
		must(t, h.Join(t.Context(), g))
		handles = append(handles, h)
	}
	must(t, p.Start(t.Context()))
	return p, handles
}

// Compressed messages take little of the history, so a reader can be behind by far more than the reassembly pool holds.
func TestReassemblyPoolKeepsItsSizeAcrossConfigurationChanges(t *testing.T) {
	const size, behind = 64 << 10, 160
	const poolBytes = 32 * size // This is enough to replace the buffers that the reader uses.
	simulate(t, func(t *testing.T, c *evstest.Cluster) {
		start := func(id evs.ProcessorID, g evs.Group) (*evs.Processor, *evs.Handle) {
			config := c.Config(id)
			config.Compress = evs.CompressZstd
			p, handles := startLimited(t, config, evs.Limits{MaxMessageBytes: size, HistoryBytes: 3 << 20, ReassemblyBytes: poolBytes}, g)
			return p, handles[0]
		}
		_, sender := start(1, evs.GroupNamed("unused"))
		p, reader := start(2, news)
		start(3, evs.GroupNamed("unused"))
		time.Sleep(time.Second)

		message := func(i int) []byte { return bytes.Repeat([]byte{byte(i)}, size) }
		receive := func(i int) {
			buf := make([]evs.Event, 1)
			for buf[0].Kind != evs.Deliver {
				_, err := reader.Receive(t.Context(), buf)
				must(t, err)
			}
			if !bytes.Equal(buf[0].Payload, message(i)) {
				t.Fatalf("message %d is wrong", i)
			}
		}
		for round, change := range []func(){func() { c.Partition(3) }, c.Heal} {
			for i := range behind {
				must(t, sender.McastGroups(t.Context(), evs.Agreed, []evs.Group{news}, message(i)))
			}
			receive(0)
			change()
			time.Sleep(time.Second) // The reader is busy with its last events.
			for i := 1; i < behind; i++ {
				receive(i)
			}
			n, err := p.ReassemblyBytes(t.Context())
			must(t, err)
			if n != poolBytes {
				t.Errorf("after %d changes the pool has %d bytes, want %d", round+1, n, poolBytes)
			}
		}
	})
}

// Short messages that a reader still uses lie in all blocks of the pool. The long message needs memory only after its
// configuration has ended, because until then it waits behind a SAFE one.
func TestLongMessageOfAnEndedConfigurationPassesShortOnesInUse(t *testing.T) {
	const blocks, blockBytes, shortBytes, longBytes = 6, 128 << 10, 4000, 70_000
	simulate(t, func(t *testing.T, c *evstest.Cluster) {
		limits, rare := evs.Limits{MaxMessageBytes: longBytes, ReassemblyBytes: blocks * blockBytes}, evs.GroupNamed("rare")
		_, handles := startLimited(t, c.Config(1), limits, rare, news)
		holder, reader := handles[0], handles[1]
		startLimited(t, c.Config(2), limits)
		time.Sleep(time.Second)
		send := func(g evs.Guarantee, to evs.Group, size int) {
			must(t, reader.McastGroups(t.Context(), g, []evs.Group{to}, make([]byte, size)))
		}
		for range 4*blocks - 1 { // Each round fills a quarter of a block.
			send(evs.Agreed, rare, shortBytes)
			for range 7 {
				send(evs.Agreed, news, shortBytes)
			}
		}
		time.Sleep(time.Second)
		_, err := holder.Receive(t.Context(), make([]evs.Event, 64))
		must(t, err)

		c.Partition(1)
		send(evs.Safe, news, 100)
		send(evs.Agreed, news, longBytes)
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		for e, err := range reader.Events(ctx) {
			must(t, err)
			if len(e.Payload) == longBytes {
				return
			}
		}
	})
}
