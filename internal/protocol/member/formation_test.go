package member

import (
	"net/netip"
	"testing"

	"stampede/order"
	"stampede/wire"
)

// TestFormationSuitsAllMembers: processor 1 leads an attempt to form {1, 2}. The attempt goes on when
// both have answered, and the configuration has the lower one of each of their settings.
func TestFormationSuitsAllMembers(t *testing.T) {
	b := &base{phase: committing, cfg: Config{Self: wire.Member{ID: 1, Incarnation: 5}, Datagram: 1400, Window: 100, History: 80}.withDefaults()}
	current := new(configuration)
	f := &formation{base: b, current: current, outbox: new(outbox), neighbours: &neighbours{base: b, current: current}}
	p := f.neighbours.add(2, true)
	p.incarnation, p.address, p.seen = 7, there, wire.ConfigID{Epoch: 90}
	p.datagramBytes, p.window, p.history = 1000, 200, 60

	now := int64(5000 * ms)
	f.lead(now, []wire.ProcessorID{1, 2})
	id := f.attempt.id
	if id.Compare(p.seen) <= 0 {
		t.Errorf("%v was proposed, but 2 has seen %v", id, p.seen)
	}
	f.writeAnswer(queueOf())
	if f.allAnswered() {
		t.Error("the attempt continued without the answer of processor 2")
	}
	f.handleAnswer(now, 2, splitAnswer(&wire.Answer{Proposal: id}, 1000)[0], there)
	if !f.allAnswered() {
		t.Error("the answer of processor 2 was ignored")
	}
	if c := f.orderConfig(nil); c.Datagram != 1000 || c.Window != 100 || c.History != 60/2 {
		t.Errorf("datagrams of %d bytes, window %d, history %d", c.Datagram, c.Window, c.History)
	}
	if limit := f.phaseTime(); f.timedOut(now+limit) || !f.timedOut(now+limit+1) {
		t.Error("the attempt does not end when nothing has happened for phaseTime")
	}
}

// 1 has lost 3 and 4. By the present set rule, 4 stays with 2 and 3. If 3 runs version 0.2.0, it proposes {3, 4}.
func TestOldSetIsAcceptedAfterDisputes(t *testing.T) {
	type ids = []wire.ProcessorID
	m := New(Config{Self: wire.Member{ID: 4, Incarnation: 5}, Datagram: 1400}, nil, 1)
	c := order.Config{ID: wire.ConfigID{Epoch: 8, Rep: 1}, Self: 3, Datagram: 1000, Window: 100, History: 100}
	now := int64(5000 * ms)
	for i, hears := range []ids{{2}, {1, 3, 4}, {2, 4}} {
		p := m.neighbours.add(wire.ProcessorID(i+1), true)
		p.incarnation, p.confirmed = 5, true
		m.hearing.updateRow(now, p, &wire.Row{Version: 1, Config: c.ID, Hears: hears})
		if listed(hears, 4) {
			p.liveness.hear(now)
		}
		c.Members = append(c.Members, wire.Member{ID: p.id, Incarnation: 5})
	}
	c.Members, c.Addresses = append(c.Members, m.Self()), make([]netip.AddrPort, 4)
	*m.current = configuration{id: c.ID, session: order.New(c, newMemory(), now)}
	m.hearing.updateOwnRow(now)

	if !m.formation.dividesMembers(now, 3, ids{3, 4}) {
		t.Error("the old set is accepted before any attempt has failed")
	}
	m.formation.failedAttempts = maxDisputes
	if m.formation.dividesMembers(now, 3, ids{3, 4}) {
		t.Error("the old set is still refused")
	}
	if !m.formation.dividesMembers(now, 2, ids{2, 4}) {
		t.Error("a set that no version computes is accepted")
	}
}
