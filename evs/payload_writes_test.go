package evs_test

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"stampede/batch"
	"stampede/evs"
	"stampede/evs/evstest"
	"stampede/internal/testkit/testenv"
	"stampede/wire"
)

// writesRecord records what the three processors of a test send, deliver and log.
type writesRecord struct {
	t *testing.T

	mu       sync.Mutex
	sent     map[[5]uint64]uint32 // CRC of each Stream datagram, by configuration, sender, number, key and fresh bits
	numbers  map[[3]uint64]bool   // the same without key and fresh bits
	repeated int
	warned   [3]bool // whether the processor has told of a changed payload
	finished [3]bool // whether it has delivered the last message
}

// writesTap is the network and the log of one processor.
type writesTap struct {
	evs.Network
	*writesRecord
	index     int
	sealed    bool
	dropsLong bool // whether some datagrams pass only in pieces
}

func (writesTap) Simulated() {}

func (n writesTap) Write(line []byte) (int, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.warned[n.index] = n.warned[n.index] || bytes.Contains(line, []byte("Payload"))
	return len(line), nil
}

func (n writesTap) Send(out *batch.SendBatch) error {
	var passed batch.SendBatch
	for i := range out.Trains {
		for k := range out.Trains[i].Count {
			if b := slices.Concat(out.Datagram(&out.Trains[i], k, nil)...); n.inspect(b) {
				passed.AddParts(out.Trains[i].To, b)
			}
		}
	}
	return n.Network.Send(&passed)
}

// inspect compares a datagram with its first transmission.
func (n writesTap) inspect(b []byte) (passes bool) {
	var h wire.Header
	wire.ReadHeader(b, &h)
	if h.Kind != wire.KindStream {
		return true
	}
	name := [5]uint64{h.Config, uint64(h.Sender), h.Seq}
	if n.sealed { // A retransmission with other fresh bits has another ciphertext, which only its receivers can compare.
		if h.Flags&wire.FlagFresh == 0 {
			n.t.Errorf("datagram %d of processor %d has no fresh bits", h.Seq, h.Sender)
		}
		name[3] = uint64(wire.KeyOf(b))
		name[4] = binary.LittleEndian.Uint64(b[len(b)-wire.FreshBytes:])
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	sum := crc32.ChecksumIEEE(b)
	if first, ok := n.sent[name]; ok && sum != first {
		n.t.Errorf("datagram %d of processor %d leaves with other bytes", h.Seq, h.Sender)
	}
	if number := [3]uint64(name[:3]); n.numbers[number] {
		n.repeated++
	} else {
		n.numbers[number] = true
	}
	n.sent[name] = sum
	return !n.dropsLong || len(b) < 700 || h.Seq%100 != 50
}

// read checks that payloads consist of zeros, and then writes into them if told so. An empty one is the last.
func (n writesTap) read(events []evs.Event, writes bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, e := range events {
		switch {
		case e.Kind != evs.Deliver:
		case len(e.Payload) == 0:
			n.finished[n.index] = true
		case bytes.IndexByte(e.Payload, 1) >= 0:
			n.t.Errorf("processor %d delivers changed bytes", n.index+1)
		case writes:
			e.Payload[0] = 1
		}
	}
}

// Whatever programs write into their payloads, the others get the original or nothing, and only the writers are blamed.
func TestWritesIntoPayloadsStayOnTheirHost(t *testing.T) {
	testenv.NotShort(t)
	for _, fault := range []string{"loss", "pieces", "sealed loss", "sealed pieces", "sealed rotation"} {
		for _, writers := range []string{"none", "2", "123", "2 lends"} {
			t.Run(fault+"/"+writers, func(t *testing.T) {
				evstest.Run(t, func(t *testing.T, c *evstest.Cluster) { runWriters(t, c, fault, writers) })
			})
		}
	}
}

// runWriters lets processor 2 send during a fault. If it lends, it reuses its memory after Flush.
func runWriters(t *testing.T, c *evstest.Cluster, fault, writers string) {
	record := &writesRecord{t: t, sent: map[[5]uint64]uint32{}, numbers: map[[3]uint64]bool{}}
	groups := []evs.Group{evs.GroupNamed("g")}
	lends := strings.HasSuffix(writers, "lends")
	isWriter := func(i int) bool { return strings.Contains(writers, fmt.Sprint(i+1)) }
	var processors []*evs.Processor
	var handles []*evs.Handle
	for i := range 3 {
		config := c.Config(evs.ProcessorID(i + 1))
		tap := writesTap{
			Network: config.Network, writesRecord: record, index: i,
			sealed: strings.HasPrefix(fault, "sealed"), dropsLong: strings.HasSuffix(fault, "pieces"),
		}
		config.Network = tap
		config.Logger = slog.New(slog.NewTextHandler(tap, nil))
		if tap.sealed {
			config.Secret = make([]byte, 32)
		}
		p, err := evs.New(config)
		testenv.Must(t, err)
		defer p.Close()
		h, err := p.Handle(evs.HandleOptions{})
		testenv.Must(t, err)
		testenv.Must(t, h.Join(t.Context(), groups...))
		testenv.Must(t, p.Start(t.Context()))
		go h.Serve(t.Context(), func(events []evs.Event) error {
			tap.read(events, isWriter(i) && !lends)
			return nil
		})
		processors = append(processors, p)
		handles = append(handles, h)
	}
	time.Sleep(time.Second)
	c.Disturb(evstest.Faults{Loss: 10, Duplicates: 5, Delay: time.Millisecond})
	sender := handles[1]
	for k := range 200 {
		if strings.HasSuffix(fault, "rotation") && k%50 == 25 {
			for _, p := range processors {
				_, err := p.SetSecret(bytes.Repeat([]byte{byte(k)}, 32))
				testenv.Must(t, err)
			}
		}
		if lends && k%20 == 0 {
			b := make([]byte, 128<<10)
			_, err := sender.McastZeroCopy(t.Context(), evs.FIFO, groups, [][]byte{b})
			testenv.Must(t, err)
			testenv.Must(t, sender.Flush(t.Context()))
			copy(b, bytes.Repeat([]byte{1}, len(b)))
		}
		testenv.Must(t, sender.McastJoined(t.Context(), evs.FIFO, make([]byte, 1000)))
		time.Sleep(time.Millisecond)
	}
	c.Heal()
	time.Sleep(5 * time.Second)
	testenv.Must(t, sender.McastJoined(t.Context(), evs.Safe, nil))
	time.Sleep(time.Second)

	record.mu.Lock()
	defer record.mu.Unlock()
	for i := range 3 {
		if !record.finished[i] || record.warned[i] && !isWriter(i) {
			t.Errorf("processor %d: finished %v, warned %v", i+1, record.finished[i], record.warned[i])
		}
	}
	if isWriter(1) && !lends && !record.warned[1] { // Flush can end after all have the lent memory.
		t.Error("the sender has not warned")
	}
	if writers == "none" && record.repeated == 0 {
		t.Error("nothing was retransmitted")
	}
}
