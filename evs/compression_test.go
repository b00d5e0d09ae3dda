package evs_test

import (
	"bytes"
	"errors"
	"fmt"
	"testing"
	"time"

	"stampede/evs"
	"stampede/evs/evstest"
)

// startCompressing starts a processor that compresses, with a handle that has joined no group.
func startCompressing(t *testing.T, c *evstest.Cluster, id evs.ProcessorID, codec evs.Compression, limits evs.Limits) (*evs.Processor, *evs.Handle) {
	config := c.Config(id)
	config.Logger = quiet
	config.Compress = codec
	config.Limits = limits
	config.Expect.Count = 2
	config.Protocol.MoveSequencer = evs.SwitchOff
	p, err := evs.New(config)
	must(t, err)
	h, err := p.Handle(evs.HandleOptions{})
	must(t, errors.Join(err, p.Start(t.Context())))
	return p, h
}

// sendNoteInBatch sends a note to news, as one of the later messages of a compressed batch for another group.
func sendNoteInBatch(t *testing.T, h *evs.Handle, note []byte) {
	busy, record := []evs.Group{evs.GroupNamed("busy")}, make([]byte, 1000)
	for i := range 60 {
		must(t, h.McastGroups(t.Context(), evs.Agreed, busy, record))
		if i == 40 {
			must(t, h.McastGroups(t.Context(), evs.Agreed, []evs.Group{news}, note))
		}
	}
	time.Sleep(time.Millisecond)
}

func TestNoteDoesNotCountAsItsWholeBatch(t *testing.T) {
	const notes, datagram = 100, 1500
	for _, codec := range []evs.Compression{evs.CompressS2, evs.CompressZstd} {
		simulate(t, func(t *testing.T, c *evstest.Cluster) {
			_, sender := startCompressing(t, c, 1, codec, evs.Limits{})
			idle := c.Handle(2, news)
			time.Sleep(time.Second)
			for range notes {
				sendNoteInBatch(t, sender, []byte("a note"))
			}
			time.Sleep(time.Second)
			if n := idle.Stats().Bytes; n > notes*datagram {
				t.Errorf("%v: %d notes count as %d bytes", codec, notes, n)
			}
			collect(t, idle, notes)
		})
	}
}

func TestHeldPayloadFromALaterRunOfABatchStaysIntact(t *testing.T) {
	simulate(t, func(t *testing.T, c *evstest.Cluster) {
		_, sender := startCompressing(t, c, 1, evs.CompressS2, evs.Limits{})
		h := c.Handle(2, news)
		time.Sleep(time.Second)
		note := func(n int) []byte { return fmt.Appendf(nil, "note %04d", n) }
		sendNoteInBatch(t, sender, note(0))
		buf := make([]evs.Event, 1)
		for buf[0].Kind != evs.Deliver {
			_, err := h.Receive(t.Context(), buf)
			must(t, err)
		}
		c.Handle(3) // At the end of a configuration, the processor takes back all memory that is not held.
		time.Sleep(time.Second)
		for n := range 20 {
			sendNoteInBatch(t, sender, note(1+n))
		}
		if !bytes.Equal(buf[0].Payload, note(0)) {
			t.Errorf("the payload has become %q", buf[0].Payload)
		}
	})
}

func TestCompressedUnorderedMessageOvertakesASafeOne(t *testing.T) {
	for _, size := range []int{600, 20_000, 200_000} { // a batch in one datagram, one in several, and a message alone
		simulate(t, func(t *testing.T, c *evstest.Cluster) {
			c.Handle(1)
			_, sender := startCompressing(t, c, 2, evs.CompressS2, evs.Limits{})
			reader := c.Handle(3, news)
			time.Sleep(time.Second)
			c.Pause(100*time.Millisecond, 1)
			time.Sleep(time.Millisecond)
			payload := append(numbered(0, size/4), make([]byte, size-size/4)...)
			must(t, sender.McastGroups(t.Context(), evs.Safe, []evs.Group{news}, []byte("waits for 1")))
			must(t, sender.McastGroups(t.Context(), evs.Unordered, []evs.Group{news}, payload))
			if got := collect(t, reader, 2); got[0].payload != string(payload) || got[1].guarantee != evs.Safe {
				t.Errorf("%d bytes: first a %v message, then a %v one", size, got[0].guarantee, got[1].guarantee)
			}
		})
	}
}
