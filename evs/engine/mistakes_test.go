package engine_test

import (
	"bytes"
	"errors"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"stampede/evs/engine"
)

func TestWrongConfig(t *testing.T) {
	type config = engine.Config
	for i, c := range []struct {
		field  string
		change func(*config)
	}{
		{"ID", func(c *config) { c.ID = 0 }},
		{"Address", func(c *config) { c.Address = netip.AddrPort{} }},
		{"Address", func(c *config) { c.Address = netip.MustParseAddrPort("[::ffff:0.0.0.0]:1") }},
		{"Address", func(c *config) { c.Address = netip.MustParseAddrPort("10.0.0.1:0") }},
		{"Peers[1]", func(c *config) { c.Peers = append(c.Peers, netip.MustParseAddrPort("239.192.0.1:1")) }},
		{"Peers", func(c *config) { c.Peers = nil }},
		{"Peers", func(c *config) { c.Multicast = true }},
		{"Key", func(c *config) { c.Key = []byte{} }},
		{"Key", func(c *config) { c.Key = bytes.Repeat([]byte{1}, 33) }},
		{"Key", func(c *config) { c.Key = make([]byte, 32) }},
		{"Expect", func(c *config) { c.Expect = -1 }},
		{"Expect", func(c *config) { c.Expect = 513 }},
		{"Expect", func(c *config) { c.Expect, c.DatagramBytes = 480, 512 }},
		{"StartTogether", func(c *config) { c.StartTogether = true }},
		{"FailureTimeout", func(c *config) { c.FailureTimeout = 300 }},
		{"MaxMessageBytes", func(c *config) { c.MaxMessageBytes = -1 }},
		{"MaxMessageBytes", func(c *config) { c.MaxMessageBytes = 64<<20 + 1 }},
		{"DatagramBytes", func(c *config) { c.DatagramBytes, c.Key = -1, key }},
		{"DatagramBytes", func(c *config) { c.DatagramBytes = 65508 }},
		{"Window", func(c *config) { c.Window = -1 }},
	} {
		wrong := config{ID: 1, Address: address(0), Peers: []netip.AddrPort{address(1)}}
		c.change(&wrong)
		p, err := engine.New(wrong)
		if p != nil || err == nil || !strings.HasPrefix(err.Error(), "engine: Config."+c.field+" ") || strings.Contains(err.Error(), "\n") {
			t.Errorf("%d: %v, want one error about %s", i, err, c.field)
		}
	}
}

func TestWrongMessages(t *testing.T) {
	w := newWorld(t, 1, 1, small).form()
	n := w.nodes[0]
	if _, err := n.Send(engine.Agreed, make([]byte, small.MaxMessageBytes+1)); !errors.Is(err, engine.ErrTooLarge) {
		t.Error(err)
	}
	if _, err := n.Send(engine.Safe+1, nil); err == nil || !strings.Contains(err.Error(), "no guarantee") {
		t.Error(err)
	}
	n.send(engine.Agreed, small.MaxMessageBytes)
	if w.finish(); len(n.delivered) != 1 || n.delivered[0].Number != 1 {
		t.Errorf("%d messages", len(n.delivered))
	}
}

func TestSendCopiesItsMessage(t *testing.T) {
	w := newWorld(t, 1, 1, small).form()
	n, buffer := w.nodes[0], []byte("sent")
	if _, err := n.Send(engine.Agreed, buffer); err != nil {
		t.Fatal(err)
	}
	clear(buffer)
	w.must("the delivery", time.Second, func() bool { return len(n.delivered) > 0 })
	if got := n.delivered[0].Payload; string(got) != "sent" {
		t.Errorf("got %q", got)
	}
}

// A processor whose settings differ stays outside, and both sides can tell why.
func TestSettingsDiffer(t *testing.T) {
	for want, change := range map[string]func(*engine.Config){
		"key":                nil,
		"allows messages of": func(c *engine.Config) { c.MaxMessageBytes = 2000 },
		"another name":       func(c *engine.Config) { c.Cluster = "other" },
	} {
		if change == nil {
			change = func(c *engine.Config) { c.Key = key }
		}
		w := newWorld(t, 1, 2, small)
		w.start(0, nil)
		w.start(1, change)
		w.run(time.Second, nil)
		for _, n := range w.nodes {
			told := strings.Join(n.warnings, "\n")
			if want == "another name" { // no warning: clusters may share a network
				told = n.Stats().Refusal
			}
			if len(n.config.Members) != 1 || !strings.Contains(told, want) {
				t.Errorf("members %v, %q, want %q", n.config.Members, told, want)
			}
		}
	}
}

func TestDuplicateID(t *testing.T) {
	w := newWorld(t, 1, 2, small)
	first := w.start(0, nil)
	w.await(0)
	second := w.start(1, func(c *engine.Config) { c.ID = 1 })
	w.must("the end", 11*time.Second, func() bool { return second.Err() != nil })
	_, err := second.Send(engine.Agreed, nil)
	if !errors.Is(second.Err(), engine.ErrDuplicateID) || !errors.Is(err, engine.ErrDuplicateID) || len(second.warnings) == 0 || first.Err() != nil {
		t.Errorf("%v, %v, %q, %v", second.Err(), err, second.warnings, first.Err())
	}
}

// A program passes the receiver's address as the source, or none.
func TestWrongSource(t *testing.T) {
	for _, from := range []netip.AddrPort{address(1), {}} {
		w := newWorld(t, 1, 2, small)
		join, n := w.start(0, nil).Step(0)[0], w.start(1, nil)
		n.Receive(0, from, join.Bytes)
		n.Receive(0, from, join.Bytes)
		if n.takeEvents(); len(n.warnings) != 1 || !strings.Contains(n.warnings[0], "sender's address") || n.Stats() != (engine.Stats{Refused: 2}) {
			t.Errorf("from %v: %q, %+v", from, n.warnings, n.Stats())
		}
	}
}

// Garbage, datagrams that were cut, and a clock that goes back disturb no configuration.
func TestGarbage(t *testing.T) {
	for _, k := range [][]byte{nil, key} {
		c := small
		c.Key = k
		w := newWorld(t, 1, 2, c)
		garbage := [][]byte{[]byte("GET /"), bytes.Repeat([]byte{1}, 1<<20)}
		w.tap = func(d engine.Datagram) {
			garbage = append(garbage, slices.Clone(d.Bytes[:2+w.rng.IntN(len(d.Bytes)-2)]), slices.Concat(d.Bytes, []byte{1}))
		}
		w.form().chat(50 * time.Millisecond)
		w.tap = nil
		n := w.nodes[0]
		before, id := n.Stats(), n.config.ID
		for _, b := range garbage {
			n.Receive(-time.Hour, address(1), b)
		}
		n.Receive(0, address(1), nil)
		if s := n.Stats(); s.Accepted != before.Accepted || s.Refused != before.Refused+uint64(len(garbage)) {
			t.Errorf("%+v after %+v and %d datagrams", s, before, len(garbage))
		}
		w.chat(50 * time.Millisecond)
		if w.finish(); n.config.ID != id {
			t.Errorf("configuration %v after %v", n.config.ID, id)
		}
	}
}
