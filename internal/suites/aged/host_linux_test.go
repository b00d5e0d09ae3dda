package aged

import (
	"context"
	"fmt"
	"net/netip"
	"path/filepath"
	"runtime"
	"sync"
	"testing"
	"time"

	"stampede/evs"
	"stampede/internal/daemon"
	"stampede/internal/testkit/bubble"
	"stampede/internal/testkit/testenv"
)

// A host must not need more memory after a year than after a day. So the same events and bursts happen twice, the second
// time in ten times the number or size, and must then leave no more behind. Add each new kind of event to host.live.
//
// Package evs tests what this test cannot see: the memory outside the heap, and the work for each message.
func TestTenTimesThePastLeavesNoMore(t *testing.T) {
	testenv.NotShort(t)
	const slackBytes = 128 << 10 // The runtime alone can differ by 50 KiB.
	bubble.Run(t, func(t *testing.T) {
		h := newHost(t)
		h.live(1)
		heap, goroutines := testenv.LiveHeap(), runtime.NumGoroutine()
		h.live(10)
		moreHeap, moreGoroutines := int64(testenv.LiveHeap()-heap), runtime.NumGoroutine()-goroutines
		t.Logf("%d more bytes, and %d more goroutines", moreHeap, moreGoroutines)
		if moreHeap > slackBytes || moreGoroutines > 0 {
			t.Error("something grows with the past, or stays at its peak: call pprof.WriteHeapProfile here to see what")
		}
		runtime.KeepAlive(h)
	})
}

// host is a processor with a daemon, and the handles that stay open.
type host struct {
	t       *testing.T
	ctx     context.Context
	p       *evs.Processor
	socket  string
	sender  *evs.Handle
	readers []*evs.Handle // members of news, including sender
	idle    []*evs.Handle
	names   int // number of IDs and groups that were used
}

const longBytes = 2 << 20 // A program keeps shorter buffers for its next messages.

var news = evs.GroupNamed("news")

func newHost(t *testing.T) *host {
	h := &host{t: t, ctx: bubble.Context(t), socket: filepath.Join(t.TempDir(), "s")}
	h.p = h.startProcessor()
	s := daemon.NewServer(h.p, daemon.ServerOptions{})
	go s.Serve(bubble.Listen(t, h.socket))
	t.Cleanup(func() {
		s.Close()
		h.p.Close()
	})
	h.sender = h.dial(news)
	h.readers = []*evs.Handle{h.embed(news), h.sender}
	for range 10 {
		idle := h.dial(h.newGroup())
		go idle.Serve(h.ctx, func(events []evs.Event) error {
			clear(events) // The last events would stay in use.
			return nil
		})
		h.idle = append(h.idle, idle)
	}
	return h
}

// live lets each kind of event happen, in proportion to scale, and then gives the host time to forget.
func (h *host) live(scale int) {
	h.churnPrograms(50 * scale)
	h.closeDuringBacklog(200 * scale)
	h.sendLongMessages(h.idle[:scale])
	h.churnProcessors(7 * scale)
	for range 3 { // The last events of a handle stay in use.
		h.exchange(1)
	}
	time.Sleep(20 * time.Second)
}

// churnPrograms lets programs come and go, five in each round. Each has a group of its own, and cancels a call.
func (h *host) churnPrograms(rounds int) {
	for range rounds {
		for _, open := range []func(evs.Group) *evs.Handle{h.embed, h.embed, h.embed, h.embed, h.dial} {
			program := open(h.newGroup())
			brief, cancel := context.WithTimeout(h.ctx, time.Nanosecond)
			program.Flush(brief)
			cancel()
			time.Sleep(time.Millisecond) // The loop must see the handle.
			program.Close()
		}
	}
}

// closeDuringBacklog lets programs wait for the loop together, and then end with n messages unread.
func (h *host) closeDuringBacklog(n int) {
	programs := []*evs.Handle{h.embed(news), h.dial(news), h.embed(news), h.dial(news)}
	var flushes sync.WaitGroup
	for _, program := range programs {
		flushes.Go(func() { program.Flush(h.ctx) })
	}
	flushes.Wait()
	h.exchange(n + 1)
	for _, program := range programs {
		h.receive(program, 1)
		program.Close()
	}
}

// sendLongMessages lets each program send one long message to itself, and nothing after it.
func (h *host) sendLongMessages(programs []*evs.Handle) {
	payload := make([]byte, longBytes)
	for _, program := range programs {
		testenv.Must(h.t, program.McastJoined(h.ctx, evs.Agreed, payload))
		time.Sleep(100 * time.Millisecond)
	}
}

// churnProcessors lets n other processors join and crash, each with a new ID, address and group.
func (h *host) churnProcessors(n int) {
	for range n {
		guest := h.startProcessor()
		program, err := guest.Handle(evs.HandleOptions{})
		testenv.Must(h.t, err)
		testenv.Must(h.t, program.Join(h.ctx, news, h.newGroup()))
		for len(h.p.GroupMembers(news)) == len(h.readers) {
			time.Sleep(time.Millisecond)
		}
		guest.Close()
		for len(h.p.Configuration().Members) > 1 {
			time.Sleep(10 * time.Millisecond)
		}
	}
}

func (h *host) startProcessor() *evs.Processor {
	h.names++
	p, err := evs.New(evs.Config{
		ID: evs.ProcessorID(h.names), Multicast: netip.MustParseAddrPort("239.192.7.1:5500"),
		Network: bubble.Port(h.t, netip.AddrPort{}), Logger: quiet, Limits: evs.Limits{MaxMessageBytes: longBytes},
	})
	testenv.Must(h.t, err)
	testenv.Must(h.t, p.Start(h.ctx))
	return p
}

func (h *host) newGroup() evs.Group {
	h.names++
	return evs.GroupNamed(fmt.Sprint(h.names))
}

// embed opens an embedded handle that has joined g.
func (h *host) embed(g evs.Group) *evs.Handle {
	program, err := h.p.Handle(evs.HandleOptions{WhenFull: evs.OverflowDisconnect})
	testenv.Must(h.t, err)
	testenv.Must(h.t, program.Join(h.ctx, g))
	return program
}

// dial opens a handle at the daemon that has joined g.
func (h *host) dial(g evs.Group) *evs.Handle {
	program, err := evs.Dial(h.ctx, h.socket, evs.HandleOptions{WhenFull: evs.OverflowDisconnect, SocketOnly: true})
	testenv.Must(h.t, err)
	testenv.Must(h.t, program.Join(h.ctx, g))
	return program
}

// exchange sends n messages one by one. The readers receive them afterwards.
func (h *host) exchange(n int) {
	for range n {
		testenv.Must(h.t, h.sender.McastJoined(h.ctx, evs.Agreed, []byte("short")))
		time.Sleep(time.Millisecond)
	}
	for _, reader := range h.readers {
		h.receive(reader, n)
	}
}

// receive receives n messages, and the events before them.
func (h *host) receive(reader *evs.Handle, n int) {
	for e, err := range reader.Events(h.ctx) {
		testenv.Must(h.t, err)
		if e.Kind == evs.Deliver {
			n--
		}
		if n == 0 {
			return
		}
	}
}
