package engine_test

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"slices"
	"testing"
	"time"

	"stampede/evs/engine"
	"stampede/internal/testkit/testenv"
)

var key = bytes.Repeat([]byte{7}, 32)

// small needs little memory.
var small = engine.Config{Expect: 3, MaxMessageBytes: 64 << 10}

// The promises hold on a bad network, through a crash, a restart, a partition, a merge and a leave.
func TestFaults(t *testing.T) {
	testenv.NotShort(t)
	for seed, c := range []engine.Config{
		{},
		{Multicast: true},
		{Key: key, Expect: 5, StartTogether: true},
		{Key: key, Multicast: true, DatagramBytes: 512, Window: 16, FailureTimeout: 100 * time.Millisecond},
		{DatagramBytes: 65507, Window: 1},
	} {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			c.MaxMessageBytes = 16 << 10
			w := newWorld(t, uint64(seed), 5, c)
			w.loss, w.repeat, w.damage = 0.05, 0.02, 0.01
			w.tap = func(d engine.Datagram) {
				if len(d.Bytes) > max(c.DatagramBytes, 1400) || c.DatagramBytes != 0 && len(d.Bytes) > c.DatagramBytes {
					t.Fatalf("a datagram of %d bytes", len(d.Bytes))
				}
			}
			w.form().chat(200 * time.Millisecond)

			w.nodes[0] = nil // the sequencer, at first
			w.chat(400 * time.Millisecond)
			w.await(1, 2, 3, 4)
			w.start(0, nil)
			w.chat(200 * time.Millisecond)
			w.await(0, 1, 2, 3, 4)

			w.cut = func(from, to int) bool { return from < 2 != (to < 2) }
			w.chat(500 * time.Millisecond)
			w.await(0, 1)
			w.await(2, 3, 4)
			w.chat(100 * time.Millisecond)
			w.cut = nil
			w.chat(300 * time.Millisecond)
			w.await(0, 1, 2, 3, 4)

			w.nodes[4].Leave()
			w.await(0, 1, 2, 3)
			w.finish()
			if s := w.checker.Summary(); s.Deliveries < 3000 || w.nodes[1].Stats().Refused == 0 || w.nodes[4].Err() == nil {
				t.Errorf("%+v, %+v, %v", s, w.nodes[1].Stats(), w.nodes[4].Err())
			}
		})
	}
}

// All members send messages of all sizes at once, also longer ones than queue and history.
func TestSizes(t *testing.T) {
	testenv.OnRequest(t)
	const most = 8 << 20
	w := newWorld(t, 1, 3, engine.Config{Expect: 3, MaxMessageBytes: most, Multicast: true, DatagramBytes: 9000}).form()
	sizes := []int{600 << 10, 0, 1, 8900, 9000, 64 << 10, most, 0} // a long first one carries its group
	for i, size := range sizes {
		for _, n := range w.nodes {
			for !n.send(engine.Guarantee(i%4), size) {
				if w.run(100*time.Millisecond, nil); w.now > time.Minute {
					t.Fatal("the queue stays full")
				}
			}
		}
	}
	w.finish()
	for _, n := range w.nodes {
		if len(n.delivered) != 3*len(sizes) {
			t.Errorf("%d messages, want %d", len(n.delivered), 3*len(sizes))
		}
	}
}

// A member that takes no events stops the senders, and loses nothing.
func TestSlowMember(t *testing.T) {
	w := newWorld(t, 1, 3, small).form()
	sender, slow := w.nodes[0], w.nodes[2]
	slow.asleep = true
	sent := 0
	for range 50 {
		for ; sender.send(engine.Agreed, 10_000); sent++ {
		}
		w.run(50*time.Millisecond, nil)
	}
	if sender.send(engine.Agreed, 10_000) || sent > 400 || len(sender.config.Members) != 3 {
		t.Errorf("%d messages were accepted; members %v", sent, sender.config.Members)
	}
	slow.asleep = false
	if slow.takeEvents(); slow.Deadline() > w.now {
		t.Error("the sender waits for a heartbeat to learn that there is room")
	}
	w.finish()
	if len(slow.delivered) != sent {
		t.Errorf("%d of %d messages", len(slow.delivered), sent)
	}
}

// Send, Receive and Leave make a step due at once, so a message waits for no timer.
func TestDeadline(t *testing.T) {
	w := newWorld(t, 1, 2, small).form()
	w.delay = 0
	w.run(time.Second, nil)
	w.nodes[1].send(engine.Agreed, 1)
	w.must("the delivery", 0, func() bool { return len(w.nodes[0].delivered) == 1 && len(w.nodes[1].delivered) == 1 })
	w.run(time.Second, nil)
	if w.nodes[1].Leave(); w.nodes[1].Deadline() > w.now || w.nodes[0].Deadline() <= w.now {
		t.Errorf("deadlines %v and %v at %v", w.nodes[0].Deadline(), w.nodes[1].Deadline(), w.now)
	}
}

// On a network without delay, and alone, time must go on, too.
func TestNoDelay(t *testing.T) {
	for n := 1; n <= 3; n++ {
		w := newWorld(t, 1, n, small)
		w.delay = 0
		w.form()
		for range 1000 { // more than the history
			w.must("room in the queue", time.Second, func() bool { return w.nodes[0].send(engine.Safe, 10_000) })
		}
		w.finish()
	}
}

// A configuration may have more members than were expected.
func TestMoreMembers(t *testing.T) {
	testenv.NotShort(t)
	c := small
	c.Multicast = true
	w := newWorld(t, 1, 12, c).form()
	for range 4 {
		for _, n := range w.nodes {
			n.send(engine.Agreed, c.MaxMessageBytes)
		}
	}
	w.finish()
	if got := len(w.nodes[11].delivered); got != 48 {
		t.Errorf("%d messages", got)
	}
}

func TestLeave(t *testing.T) {
	for name, c := range map[string]struct {
		processors int
		prepare    func(w *world)
		want       error
	}{
		"with others":           {3, func(w *world) { w.form().loss = 0.05 }, engine.ErrLeft},
		"alone":                 {1, func(w *world) { w.form() }, engine.ErrLeft},
		"before the first step": {1, func(w *world) { w.start(0, nil) }, engine.ErrLeft},
		"without a configuration": {3, func(w *world) {
			w.start(0, func(c *engine.Config) { c.StartTogether = true })
		}, engine.ErrUnconfirmed},
		"the others hear nothing": {3, func(w *world) {
			w.form().cut = func(from, _ int) bool { return from == 0 }
		}, engine.ErrUnconfirmed},
	} {
		t.Run(name, func(t *testing.T) {
			config := small
			config.FailureTimeout = time.Minute
			w := newWorld(t, 1, c.processors, config)
			c.prepare(w)
			n, sent := w.nodes[0], 0
			for ; n.send(engine.Safe, 3000); sent++ {
			}
			n.Leave()
			if _, err := n.Send(engine.Agreed, nil); err != engine.ErrLeft || n.Err() != nil {
				t.Errorf("Send: %v; Err: %v", err, n.Err())
			}
			w.must("the end", 2100*time.Millisecond, func() bool { return n.Err() != nil })
			n.Receive(w.now, address(1), []byte("late"))
			if !errors.Is(n.Err(), c.want) || len(n.Step(w.now+time.Hour)) > 0 || n.Deadline() != math.MaxInt64 {
				t.Fatalf("%v, want %v; deadline %v", n.Err(), c.want, n.Deadline())
			}
			if c.want != engine.ErrLeft {
				return
			}
			if c.processors == 3 {
				w.await(1, 2) // long before the failure timeout
			}
			w.finish()
			for i, n := range w.nodes {
				if len(n.delivered) != sent {
					t.Errorf("processor %d has %d of %d messages", i+1, len(n.delivered), sent)
				}
			}
		})
	}
}

// All members leave at nearly the same time, as at the end of a job.
func TestAllLeave(t *testing.T) {
	for seed := range uint64(10) {
		w := newWorld(t, seed, 2+int(seed%3), engine.Config{Expect: 1, MaxMessageBytes: 1 << 10}).form()
		for _, n := range w.nodes {
			for range w.rng.IntN(20) {
				n.send(engine.Agreed, 1000)
			}
			n.Leave()
			w.run(time.Duration(w.rng.IntN(1+int(seed%5)*1000))*time.Microsecond, nil)
		}
		began := w.now
		for i, n := range w.nodes {
			w.must("the end", 3*time.Second, func() bool { return n.Err() != nil })
			if n.Err() != engine.ErrLeft || w.now-began > time.Second {
				t.Errorf("seed %d, processor %d: %v after %v", seed, i+1, n.Err(), w.now-began)
			}
		}
		w.finish()
	}
}

// A sequencer that leaves may hand its role to a member that leaves, too. The datagrams that pass on the role
// may then remain unconfirmed, but they are not messages.
func TestLeaveAsTheSequencerLeaves(t *testing.T) {
	for seed := range uint64(40) {
		w := newWorld(t, seed, 2, engine.Config{Expect: 1, MaxMessageBytes: 1 << 10}).form()
		for _, n := range w.nodes {
			n.send(engine.Agreed, 1000)
		}
		w.run(time.Second, nil)
		w.loss = 0.3
		w.nodes[1].Leave()
		w.run(time.Duration(seed)*250*time.Microsecond, nil)
		w.nodes[0].Leave()
		for i, n := range w.nodes {
			w.must("the end", 3*time.Second, func() bool { return n.Err() != nil })
			if n.Err() != engine.ErrLeft {
				t.Errorf("seed %d, processor %d: %v", seed, i+1, n.Err())
			}
		}
		w.finish()
	}
}

func TestKeyHidesMessages(t *testing.T) {
	for _, k := range [][]byte{nil, key} {
		c := small
		c.Key = k
		w := newWorld(t, 1, 2, c).form()
		w.nodes[0].send(engine.Agreed, 64)
		shown := false
		w.tap = func(d engine.Datagram) {
			for _, message := range w.sent {
				shown = shown || bytes.Contains(d.Bytes, message[:16])
			}
		}
		w.finish()
		if shown != (k == nil) || len(w.nodes[1].delivered) != 1 {
			t.Errorf("key of %d bytes: shown %v, %d messages", len(k), shown, len(w.nodes[1].delivered))
		}
	}
}

// Although tokens and salts are random, two runs have the same events at the same times.
func TestRunsRepeat(t *testing.T) {
	run := func() (log []string) {
		c := small
		c.Key = key
		w := newWorld(t, 1, 3, c)
		w.loss = 0.1
		w.form().chat(200 * time.Millisecond)
		w.nodes[0] = nil
		w.await(1, 2)
		for _, e := range w.nodes[1].delivered {
			log = append(log, fmt.Sprint(e.Sender, e.Number))
		}
		return append(log, fmt.Sprint(w.now, w.nodes[1].config))
	}
	if a, b := run(), run(); !slices.Equal(a, b) {
		t.Errorf("%v\n%v", a, b)
	}
}

// BenchmarkMessage measures what three processors together need for a message of 64 bytes, with
// the calls that copy.
func BenchmarkMessage(b *testing.B) {
	var all [3]*engine.Processor
	for i := range all {
		var err error
		if all[i], err = engine.New(engine.Config{ID: engine.ID(i + 1), Address: address(i), Multicast: true, Expect: 3, StartTogether: true}); err != nil {
			b.Fatal(err)
		}
	}
	message := make([]byte, 64)
	b.ReportAllocs()
	b.ResetTimer()
	for now, sent, delivered := time.Duration(0), 0, 0; delivered < len(all)*b.N; now += 100 * time.Microsecond {
		if now > time.Second+time.Duration(b.N)*time.Millisecond {
			b.Fatalf("%d deliveries of %d messages", delivered, sent)
		}
		for i, p := range all {
			for ; sent < b.N; sent++ {
				if _, err := p.Send(engine.Agreed, message); err != nil {
					break
				}
			}
			for _, d := range p.Step(now) {
				for k, other := range all {
					if k != i && (!d.To.IsValid() || d.To == address(k)) {
						other.Receive(now, address(i), d.Bytes)
					}
				}
			}
			for e := range p.Events() {
				if len(e.Payload) == len(message) {
					delivered++
				}
			}
		}
	}
}

func TestLeaveDuringPartitionIsUnconfirmed(t *testing.T) {
	for _, g := range []engine.Guarantee{engine.Unordered, engine.Safe} {
		w := newWorld(t, 1, 3, small).form()
		w.cut = func(from, to int) bool { return from == 2 || to == 2 }
		n := w.nodes[2]
		n.send(g, 10)
		n.Leave()
		w.must("the end", 2100*time.Millisecond, func() bool { return n.Err() != nil })
		if n.Err() != engine.ErrUnconfirmed {
			t.Errorf("%v: %v", g, n.Err())
		}
	}
}

func TestRefusedMessageIsAcceptedBesideAFlood(t *testing.T) {
	for _, c := range []struct{ flood, size int }{{1000, 1 << 20}, {1 << 20, 10}} {
		w := newWorld(t, 1, 2, engine.Config{}).form()
		n := w.nodes[0]
		w.must("room for the message", 50*time.Millisecond, func() bool {
			for n.send(engine.Agreed, c.flood) {
			}
			return n.send(engine.Agreed, c.size)
		})
		w.finish()
	}
}

func TestLeaveIsUnconfirmedIfOwnMessagesAreNotDelivered(t *testing.T) {
	w := newWorld(t, 1, 2, small).form()
	n := w.nodes[0]
	n.asleep = true
	n.send(engine.Agreed, 10)
	n.Leave()
	w.must("the end", 2100*time.Millisecond, func() bool { return n.Err() != nil })
	if n.Err() != engine.ErrUnconfirmed || len(w.nodes[1].delivered) != 1 {
		t.Errorf("%v, and the other member has %d messages", n.Err(), len(w.nodes[1].delivered))
	}
}
