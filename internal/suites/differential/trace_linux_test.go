package differential

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// An event is a callback of a writer. Its lists are sorted, and separated by spaces.
type event struct {
	kind   string // "quorum", "group" or "message"
	quorum string // the last notification of libquorum, such as "yes [1 2]"

	members, left, joined string // of a change of the group

	message
	committed bool
}

type message struct {
	sender string
	number int // from 1 for each sender
	word   string
}

// A trace has the events of each writer, by its name.
type trace map[string][]event

func (tr trace) names() []string { return slices.Sorted(maps.Keys(tr)) }

// messages returns the messages that a writer has received.
func (tr trace) messages(name string) (list []message) {
	for _, e := range tr[name] {
		if e.kind == "message" {
			list = append(list, e.message)
		}
	}
	return list
}

func (tr trace) received(name string) map[message]bool {
	set := map[message]bool{}
	for _, m := range tr.messages(name) {
		set[m] = true
	}
	return set
}

// outcome describes the part of a trace that does not depend on chance. For each writer, it has the notifications of
// the quorum, and then the changes of the group with the messages between them. A message, and the writer's own join or
// leave, has the quorum that the writer knew then. It leaves out:
//
//   - the messages of a flood, whose number varies;
//   - the order of different senders between two changes;
//   - a notification that repeats the last one;
//   - whether a notification comes before another writer's change, because the two use different connections.
func (tr trace) outcome() string {
	var lines []string
	for _, name := range tr.names() {
		var quorums, group []string
		sinceChange := 0
		for _, e := range tr[name] {
			switch {
			case e.kind == "quorum":
				quorums = append(quorums, e.quorum)
			case e.kind == "group":
				line := fmt.Sprintf("  group [%s], left [%s], joined [%s]", e.members, e.left, e.joined)
				if e.left == name || e.joined == name {
					line += ", with quorum " + e.quorum
				}
				group = append(group, line)
				sinceChange = len(group)
			case e.word != "flood":
				line := fmt.Sprintf("    %q from %s, with quorum %s", e.word, e.sender, e.quorum)
				if e.committed {
					line += ": committed"
				}
				group = append(group, line)
				slices.Sort(group[sinceChange:])
			}
		}
		lines = append(lines, fmt.Sprintf("writer %s hears of the quorum: %s", name, strings.Join(slices.Compact(quorums), ", ")))
		lines = append(lines, group...)
	}
	return strings.Join(lines, "\n")
}

// committedAlone returns the messages that a writer has committed, and that one of the witnesses lacks.
func (tr trace) committedAlone(name string, witnesses ...string) (list []message) {
	var received []map[message]bool
	for _, witness := range witnesses {
		received = append(received, tr.received(witness))
	}
	for _, e := range tr[name] {
		if e.committed && slices.ContainsFunc(received, func(set map[message]bool) bool { return !set[e.message] }) {
			list = append(list, e.message)
		}
	}
	return list
}

// checkOwnOrder checks that a writer gets each of its own messages once, and in order.
func (tr trace) checkOwnOrder(name string) error {
	own := slices.DeleteFunc(tr.messages(name), func(m message) bool { return m.sender != name })
	for i, m := range own {
		if m.number != i+1 {
			return fmt.Errorf("writer %s gets its message %d in place of %d", name, m.number, i+1)
		}
	}
	return nil
}

// agreesWhileQuorate reports whether the messages that a writer gets while it is quorate have the order that they have
// at a witness, as far as that has them. The two sides of a cut may order the other messages differently.
func (tr trace) agreesWhileQuorate(name, witness string) bool {
	places := map[message]int{}
	for i, m := range tr.messages(witness) {
		places[m] = i
	}
	var order []int
	for _, e := range tr[name] {
		if place, ok := places[e.message]; ok && strings.HasPrefix(e.quorum, "yes") {
			order = append(order, place)
		}
	}
	return slices.IsSorted(order)
}

// checkTogether checks that two writers have the same sequence of messages and changes.
func (tr trace) checkTogether(a, b string) error {
	sequence := func(name string) (list []event) {
		for _, e := range tr[name] {
			if e.kind != "quorum" {
				list = append(list, event{kind: e.kind, members: e.members, message: e.message})
			}
		}
		return list
	}
	if !slices.Equal(sequence(a), sequence(b)) {
		return fmt.Errorf("writers %s and %s have stayed together, but their messages and changes differ", a, b)
	}
	return nil
}
