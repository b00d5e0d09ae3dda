package slowreaders

import (
	"bytes"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"stampede/evs"
	"stampede/internal/testkit/testenv"
)

// describe returns all that a program can learn from an event.
func describe(e *evs.Event) string {
	payload := bytes.Join(e.AppendParts(nil), nil)
	return fmt.Sprint(e.Kind, e.Guarantee, e.Sender, e.Incarnation, e.SenderHandle, e.Number, e.Groups(),
		len(payload), crc32.ChecksumIEEE(payload), e.Config, e.GroupChange)
}

// record receives events until the test ends, and sends their descriptions to log. It reads the events of a call only
// after pause has returned, so that they are in use while the processor copies and merges.
func (w *world) record(h *evs.Handle, log chan<- string, batch int, pause func()) {
	buf := make([]evs.Event, batch)
	for {
		n, err := h.Receive(w.ctx, buf)
		if w.failed("reader", err) {
			return
		}
		pause()
		for i := range n {
			log <- describe(&buf[i])
		}
	}
}

// countMerges watches a handle that does not receive for so long, and counts how often its queue loses entries.
func countMerges(h *evs.Handle, pause time.Duration) (merges int64) {
	const interval = 5 * time.Millisecond
	for range pause / interval {
		before := h.Stats().Queued
		time.Sleep(interval)
		if h.Stats().Queued < before {
			merges++
		}
	}
	return merges
}

// sendMixed sends mostly single short messages to changing groups. Some come in bursts, and some need several datagrams.
func (w *world) sendMixed(h *evs.Handle, random *rand.Rand, count int) {
	guarantees := []evs.Guarantee{evs.Agreed, evs.Safe, evs.FIFO, evs.Unordered}
	for range count {
		to := [][]evs.Group{work, work, other, {work[0], evs.GroupNamed(fmt.Sprint(random.IntN(50)))}}[random.IntN(4)]
		size := random.IntN(40)
		if random.IntN(300) == 0 {
			size = random.IntN(5 * messageBytes)
		}
		message := bytes.Repeat([]byte{byte(random.Uint32())}, size)
		if w.failed("sender", h.McastGroups(w.ctx, guarantees[random.IntN(len(guarantees))], to, message)) {
			return
		}
		if random.IntN(4) > 0 {
			time.Sleep(500 * time.Microsecond)
		}
	}
}

func TestPausingReadersWithMergedQueuesGetTheEventsOfAPromptOne(t *testing.T) {
	compress := func(c *evs.Config) {
		c.Compress = []evs.Compression{evs.CompressNone, evs.CompressS2, evs.CompressZstd}[c.ID%3]
	}
	run(t, 3, compress, func(w *world) {
		const messages = 3000 // from each sender
		var handles []*evs.Handle
		var logs []chan string
		var merges [3]atomic.Int64
		for i := range 3 {
			o := evs.HandleOptions{WhenFull: evs.OverflowDisconnect, GroupChanges: true, InParts: i == 2}
			handles = append(handles, w.open(readerID, o, work...))
			logs = append(logs, make(chan string, 4*messages))
		}
		time.Sleep(promptly)
		for i, h := range handles {
			for h.Stats().Queued > 0 { // The handles have seen different joins.
				_, err := h.Receive(w.ctx, make([]evs.Event, 100))
				testenv.Must(w.t, err)
			}
			random := rand.New(rand.NewPCG(uint64(i), 0))
			pause := func() {
				if i > 0 && random.IntN(60) == 0 {
					merges[i].Add(countMerges(h, 150*time.Millisecond))
				}
			}
			w.programs.Go(func() { w.record(h, logs[i], 1+3*i, pause) })
		}
		for id := range w.processors {
			h := w.open(id, evs.HandleOptions{})
			w.programs.Go(func() { w.sendMixed(h, rand.New(rand.NewPCG(uint64(id), 1)), messages) })
		}
		time.Sleep(400 * time.Millisecond)
		testenv.Must(w.t, w.open(idleID, evs.HandleOptions{}, work...).Close())
		w.start(firstFlooderID)
		time.Sleep(8 * time.Second)

		var events [3][]string
		for i, log := range logs {
			for len(log) > 0 {
				events[i] = append(events[i], <-log)
			}
			if len(events[i]) < 2*messages || !slices.Equal(events[i], events[0]) {
				w.t.Errorf("the %d events of reader %d are too few, or differ from those of reader 0", len(events[i]), i)
			}
			if i > 0 && merges[i].Load() == 0 {
				w.t.Errorf("the queue of reader %d was never merged", i)
			}
		}
	})
}
