package sim

import (
	"fmt"
	"maps"
	"slices"

	"stampede/batch"
	"stampede/internal/protocol/core"
	"stampede/internal/protocol/groups"
	"stampede/internal/protocol/member"
	"stampede/internal/protocol/slowreader"
	"stampede/internal/verify/trace"
	"stampede/order"
	"stampede/wire"
)

// This file simulates programs that join and leave groups, and end. Package verify checks that all
// processors are told the same changes at the same places. When the faults have ended, checkPrograms
// checks that each processor knows exactly the groups that the programs have joined.

// program is a command of scripts that lets a program join groups, leave them or end:
//
//	program 1 7 joins 3     handle 7 of processor 1 joins the groups in groupSets[3]
//	program 1 7 leaves 3
//	program 1 7 ends
//
// Odd handles join as with evs.HandleOptions.GroupChanges: meanwhile, their processor delivers in the agreed order.
type program struct {
	ID     wire.ProcessorID
	Handle int `range:"1..1000"`
	Does   programAct
}

type programAct struct {
	op  groups.Op
	set int
}

func (a *programAct) parse(p *parser) {
	a.op = []groups.Op{groups.Join, groups.Leave, groups.End}[p.oneOf("joins", "leaves", "ends")]
	if a.op != groups.End {
		a.set = int(p.number("0..39"))
	}
}

func (c program) run(w *world) {
	a := &groups.Announcement{Op: c.Does.op, Handle: uint16(c.Handle), PID: uint32(c.Handle)}
	a.Barrier = a.Op == groups.Join && c.Handle%2 == 1
	if a.Op != groups.End {
		a.Groups = groupSets[c.Does.set].keys
	}
	w.announce(w.node(c.ID), a)
}

// programs adds random commands for the programs of some processors to the script.
func (g *generator) programs() {
	for range 1 + g.rng.IntN(4) {
		id, handle := g.id(), 1+g.rng.IntN(3)
		for range 1 + g.rng.IntN(6) {
			g.at(g.time(), "program %d %d %s", id, handle, pick(g, "joins 0", "joins 1", "joins 6", "joins 20", "leaves 0", "leaves 6", "ends"))
		}
	}
}

// membership is a program in a group.
type membership struct {
	processor wire.ProcessorID
	handle    uint16
	group     wire.Group
}

// announce lets a processor announce what one of its programs does, or that it leaves with all of
// them (groups.EndAll).
func (w *world) announce(n *node, a *groups.Announcement) {
	if !n.up || n.leaving {
		return
	}
	sent, err := n.queue.Announce(a)
	if err == batch.ErrFull {
		return // the program gives up
	}
	if err != nil {
		w.failf("programs", "%v: %v", n, err)
		return
	}
	for _, g := range a.Groups {
		if m := (membership{n.id, a.Handle, g}); a.Op == groups.Join {
			n.wanted[m] = true
		} else {
			delete(n.wanted, m)
		}
	}
	maps.DeleteFunc(n.wanted, func(m membership, _ bool) bool {
		return a.Op == groups.EndAll || a.Op == groups.End && m.handle == a.Handle
	})
	if !sent {
		return
	}
	n.record.sent = append(n.record.sent, message{guarantee: wire.Agreed, control: a.AppendTo([]byte{core.ControlGroups})})
	if n.queue.NoteAppended() {
		w.wake(n, w.Now+n.cost)
	}
}

// applyControl acts on an announcement of groups, or on a report about slow readers.
func (w *world) applyControl(n *node, d *order.Delivery) {
	if len(d.Message) > 0 && d.Message[0] == core.ControlGroups {
		w.traceGroups(n, n.table.Apply(n.config.Members[d.Member], d.Message[1:]))
	}
	if len(d.Message) > 0 && d.Message[0] == slowreader.ControlReport {
		w.readReport(n, d)
	}
}

// enterGroups changes the groups of a node that enters a regular configuration.
func (w *world) enterGroups(n *node, c *member.Change) {
	w.traceGroups(n, n.table.Enter(c.Members, c.Joined, c.Profiles))
}

// traceGroups writes changes of groups to the log and to the trace of a node.
func (w *world) traceGroups(n *node, changes []groups.Change) {
	for i := range changes {
		c := &changes[i]
		e := trace.Event{Kind: trace.Members, Group: trace.GroupName(c.Group), Reason: fmt.Sprint(c.Reason)}
		for _, m := range c.Members {
			e.Programs = append(e.Programs, fmt.Sprintf("%v.%d", traceID(m.Processor), m.Handle))
		}
		w.log("%v is told that %v are in %s", n, e.Programs, e.Group)
		w.trace(n, e)
	}
}

// checkPrograms checks that each processor knows exactly the groups that the programs of its
// configuration have joined. It is called when everything is delivered.
func (w *world) checkPrograms() {
	for _, n := range w.nodes {
		if !n.up || n.config == nil || w.lied || w.failure != nil {
			continue
		}
		known, want := map[membership]bool{}, map[membership]bool{}
		for _, g := range n.table.Groups() {
			for _, m := range n.table.Members(g) {
				known[membership{m.Processor.ID, m.Handle, g}] = true
			}
		}
		for _, o := range w.nodes {
			if o.up && slices.Contains(n.config.Members, o.who) {
				maps.Copy(want, o.wanted)
			}
		}
		if !maps.Equal(known, want) {
			w.failf("programs", "%v knows %d memberships of programs in groups, want %d: %v, want %v", n, len(known), len(want), known, want)
		}
	}
}
