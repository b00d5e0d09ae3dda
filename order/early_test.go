package order

import (
	"testing"

	"stampede/batch"
	"stampede/wire"
)

// request lets member 1 send a message, which arrives at the sequencer. It returns what Advance returns there.
func (w *world) request(g wire.Guarantee) bool {
	w.nodes[1].send(g, payload(20, uint64(len(w.sent))))
	w.nodes[1].pass()
	w.now += w.fault.delay
	w.arrivals()
	return w.nodes[0].s.Advance(w.now)
}

// quietWorld returns a world in which all that was sent is stable.
func quietWorld(t *testing.T, sh shape) *world {
	w := newWorld(t, 1, sh)
	for _, n := range w.nodes {
		n.send(wire.Agreed, nil)
	}
	w.within(hour)
	w.run(10_000_000, nil)
	return w
}

func TestReplyCarriesTheStamp(t *testing.T) {
	w := quietWorld(t, shape{members: 2})
	n := w.nodes[0]
	before := n.s.Counters.Sent
	if !w.request(wire.Agreed) {
		t.Fatal("Advance returns false")
	}
	got := n.s.Deliver()
	if len(got) != 1 || n.s.Deadline() > w.now {
		t.Fatalf("%d deliveries, the next step in %d ns", len(got), n.s.Deadline()-w.now)
	}
	n.take(&got[0])
	n.send(wire.Agreed, payload(20, 0))
	n.pass()
	if sent := n.s.Counters.Sent - before; sent != 1 {
		t.Errorf("stamp and reply take %d datagrams", sent)
	}
	w.within(hour)
}

func TestSafeMessagesDoNotWaitForTheApplication(t *testing.T) {
	w := quietWorld(t, shape{})
	if w.request(wire.Safe) {
		t.Error("Advance lets the step wait")
	}
	w.within(hour)
}

// An application that releases nothing keeps the datagrams with stamps and messages. They leave three
// quarters of the control memory to the stamps, and need credit like other messages.
func TestRepliesLeaveMemoryForStamps(t *testing.T) {
	const history = 1024
	w := quietWorld(t, shape{members: 2, history: history, datagram: 1400})
	n := w.nodes[0]
	n.asleep = true
	for range history + 10 {
		w.request(wire.Agreed)
		n.send(wire.Agreed, payload(900, 0))
		w.run(1_000_000, nil)
	}
	if free, total := n.s.sender.control.Chunks(); free < total/2 || n.s.Counters.NoControl > 0 {
		t.Errorf("%d of %d chunks are free", free, total)
	}
	n.asleep, n.due = false, true
	w.within(hour)
}

func TestRepliesNeedCredit(t *testing.T) {
	w := quietWorld(t, shape{members: 2, history: 4})
	n := w.nodes[0]
	n.asleep = true
	for range 5 {
		n.send(wire.Agreed, nil)
		w.run(10_000_000, nil)
	}
	if !w.request(wire.Agreed) || n.s.credit() > 0 {
		t.Fatalf("Advance returns false, or there is a credit of %d", n.s.credit())
	}
	n.pass() // checks the history
	n.asleep, n.due = false, true
	w.within(hour)
}

// A position is given early only if its stamp can be written.
func TestNoEarlyStampWithoutRoom(t *testing.T) {
	for name, exhaust := range map[string]func(*sender){
		"memory": func(sn *sender) { sn.control = batch.NewSlab(batch.NewArena(nil)) },
		"slot":   func(sn *sender) { sn.self.limit = 0 },
	} {
		w := quietWorld(t, shape{members: 2})
		s := w.nodes[0].s
		exhaust(&s.sender)
		if w.request(wire.Agreed) || len(s.Deliver()) > 0 {
			t.Errorf("without %s, a position is given", name)
		}
	}
}

// Neither many early stamps nor a long reply make a datagram too long.
func TestEarlyStampsFitTheDatagram(t *testing.T) {
	const datagram = 256
	for _, c := range []struct{ requests, reply int }{{20, 0}, {2, 160}} {
		w := quietWorld(t, shape{members: 2, datagram: datagram})
		for range c.requests {
			w.request(wire.Agreed)
		}
		n := w.nodes[0]
		n.send(wire.Agreed, payload(c.reply, 0))
		n.pass()
		for _, b := range datagrams(&n.out) {
			if len(b) > datagram {
				t.Errorf("%+v: a datagram has %d bytes", c, len(b))
			}
		}
		w.within(hour)
	}
}

// emit calls Emit at a node, and sends the datagrams.
func (n *node) emit() (sent int, stepCanWait bool) {
	n.out.Reset()
	stepCanWait = n.s.Emit(n.w.now, queue{n.packer}, &n.out)
	for to, b := range datagrams(&n.out) {
		n.w.route(n.i, to, b)
		sent++
	}
	return sent, stepCanWait
}

func TestEmitSendsTheReplyWithItsStamp(t *testing.T) {
	w := quietWorld(t, shape{members: 2})
	n, other := w.nodes[0], w.nodes[1]
	w.request(wire.Agreed)
	n.send(wire.Agreed, payload(20, 0))
	if sent, stepCanWait := n.emit(); sent != 1 || !stepCanWait {
		t.Fatalf("Emit sends %d datagrams, and returns %t", sent, stepCanWait)
	}
	before := other.given
	w.now += w.fault.delay
	w.arrivals()
	if other.pass(); other.given != before+2 {
		t.Errorf("the other member delivers %d messages", other.given-before)
	}
	w.within(hour)
}

func TestEmitTellsWhenTheStepCannotWait(t *testing.T) {
	for name, queue := range map[string]func(*node){
		"nothing to send": func(*node) {},
		"SAFE":            func(n *node) { n.send(wire.Safe, nil) },
		"no credit": func(n *node) {
			for range 5 {
				n.send(wire.Agreed, payload(150, 0))
			}
		},
	} {
		w := quietWorld(t, shape{members: 2, history: 4, datagram: 256})
		queue(w.nodes[0])
		if _, stepCanWait := w.nodes[0].emit(); stepCanWait {
			t.Errorf("%s: Emit lets the step wait", name)
		}
		w.within(hour)
	}
}
