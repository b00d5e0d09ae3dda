// Package console is what people and scripts see of a daemon: events as text and as JSON,
// the screens of chat and top, and round trips. docs/cli.md describes the JSON; its names
// do not change.
//
// Text from other programs is not trusted: it reaches a terminal without control
// characters.
package console

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"stampede/evs"
	"stampede/internal/daemon"
	"stampede/internal/text/printable"
)

// Record is an event as JSON. It has the fields of a Message, of a Change or of a GroupChange.
type Record struct {
	Event string    `json:"event"` // kind of the event: "message", "transitional", "regular" or "group"
	Time  time.Time `json:"time"`  // time at which this program received the event
	*Message
	*Change
	*GroupChange
}

// Message is a delivered message. Sender, Incarnation and Number identify it.
type Message struct {
	Sender      evs.ProcessorID   `json:"sender"` // ID of the processor that sent the message
	Incarnation uint64            `json:"incarnation"`
	Number      uint64            `json:"number"` // sequence number of the message, which identifies it together with Sender and Incarnation
	Origin      uint16            `json:"origin"` // number that identifies the sending handle among those of its processor
	Guarantee   string            `json:"guarantee"`
	Groups      []string          `json:"groups"`           // names of the groups to which the message was sent
	Text        *string           `json:"text,omitempty"`   // the message's payload, if it is valid UTF-8
	Base64      *string           `json:"base64,omitempty"` // the message's payload in Base64, if it is not valid UTF-8
	Gap         []evs.ProcessorID `json:"gap,omitempty"`    // only from `recv`: IDs of the processors of which it may have missed messages since the last one
}

// Change is a new configuration, and the difference to the one before.
type Change struct {
	Configuration daemon.Configuration `json:"configuration"` // the new configuration; a transitional one has the members that go on together
	Left          []evs.Member         `json:"left"`          // members of the previous regular configuration that are not in the new one
	Joined        []evs.Member         `json:"joined"`        // members that were not with this processor in its last configuration; empty if transitional
	Quorate       *bool                `json:"quorate"`       // whether the configuration has the quorum; null if transitional, or if the daemon cannot tell
}

// GroupChange tells which programs have joined or left a group.
type GroupChange struct {
	Group    string           `json:"group"`    // name of the group whose members have changed
	Reason   string           `json:"reason"`   // cause of the change: "joined", "left", "ended", "processor joined", "processor left" or "processor failed"
	Programs []daemon.Program `json:"programs"` // all programs that are members of the group after the change
	Came     []daemon.Program `json:"came"`     // programs that have joined the group in this change
	Went     []daemon.Program `json:"went"`     // programs that have left the group in this change
}

// RecordOf returns a record of e, with copies of its memory.
func RecordOf(e *evs.Event, now time.Time) Record {
	if c := e.GroupChange; c != nil {
		return Record{Event: "group", Time: now, GroupChange: &GroupChange{c.Group.String(), c.Reason.String(), programs(c.Members), programs(c.Joined), programs(c.Left)}}
	}
	if e.Kind != evs.Deliver {
		c := e.Config
		list := func(members []evs.Member) []evs.Member { return append([]evs.Member{}, members...) } // never null in JSON
		var quorate *bool
		if c.Counted {
			quorate = new(c.Quorate)
		}
		return Record{Event: e.Kind.String(), Time: now, Change: &Change{
			Configuration: daemon.Configuration{
				Epoch: c.ID.Epoch, Representative: evs.Member{ID: c.ID.Rep, Incarnation: c.ID.RepIncarnation}, Members: list(c.Members),
			},
			Left: list(c.Left), Joined: list(c.Joined), Quorate: quorate,
		}}
	}
	m := &Message{
		Sender: e.Sender, Incarnation: e.Incarnation, Number: e.Number, Origin: e.SenderHandle,
		Guarantee: e.Guarantee.String(), Groups: []string{},
	}
	for _, g := range e.Groups() {
		m.Groups = append(m.Groups, g.String())
	}
	text := string(e.Payload)
	if utf8.ValidString(text) {
		m.Text = &text
	} else {
		text = base64.StdEncoding.EncodeToString(e.Payload)
		m.Base64 = &text
	}
	return Record{Event: "message", Time: now, Message: m}
}

func programs(members []evs.GroupMember) []daemon.Program {
	list := make([]daemon.Program, len(members))
	for i, m := range members {
		list[i] = daemon.NewProgram(m)
	}
	return list
}

// Long returns an event on one line, with the time.
func Long(e *evs.Event, now time.Time) string {
	clock := now.Format("15:04:05.000000")
	if e.Kind == evs.Deliver {
		return fmt.Sprintf("%s %v %s", clock, e.Guarantee, bytes.TrimSuffix(new(Formatter).AppendShort(nil, e), []byte("\n")))
	}
	if c := e.GroupChange; c != nil {
		return fmt.Sprintf("%s group %s: members %s; %s", clock, printable.Line(c.Group.String()), processes(c.Members), moves(c, processes))
	}
	c := e.Config
	return fmt.Sprintf("%s %v %s: members %s, left %s, joined %s", clock, e.Kind, ConfigID(c.ID.Epoch, c.ID.Rep), IDs(c.Members), IDs(c.Left), IDs(c.Joined))
}

// names returns the names and processors of programs: alice (1), bob (2)
func names(members []evs.GroupMember) string {
	list := make([]string, len(members))
	for i, m := range members {
		list[i] = fmt.Sprintf("%s (%d)", printable.Line(m.Name), m.Processor.ID)
	}
	return cmp.Or(strings.Join(list, ", "), "none")
}

// processes is like names, with the process IDs that are known: alice[714] (1), alice[723] (1)
func processes(members []evs.GroupMember) string {
	members = slices.Clone(members)
	for i := range members {
		if members[i].PID != 0 {
			members[i].Name += fmt.Sprintf("[%d]", members[i].PID)
		}
	}
	return names(members)
}

// moves returns who has joined or left a group, and why. list is names or processes.
func moves(c *evs.GroupChange, list func([]evs.GroupMember) string) string {
	return list(slices.Concat(c.Joined, c.Left)) + ": " + c.Reason.String()
}

// GroupRow is a member of a group in a table.
type GroupRow struct {
	Group string `json:"group"`
	daemon.Program
}

// GroupRows returns a row for each member of the groups that a daemon lists. Of a group without a
// name, it has the first digits of the key.
func GroupRows(groups []daemon.Joined) (rows []GroupRow) {
	for i := range groups {
		name := JoinedName(&groups[i])
		if strings.HasPrefix(name, keyPrefix) {
			name = name[:len(keyPrefix)+8] + "…"
		}
		for _, m := range groups[i].Members {
			rows = append(rows, GroupRow{name, m})
		}
	}
	return rows
}

// keyPrefix begins a group that is written as its key.
const keyPrefix = "0x"

// ParseGroup returns the group with a name, or with a key that is written as 0x and 64
// hexadecimal digits. A name cannot begin with 0x.
func ParseGroup(text string) (g evs.Group, err error) {
	digits, isKey := strings.CutPrefix(text, keyPrefix)
	switch {
	case text == "":
		return g, errors.New("the name of a group is empty")
	case !isKey:
		return evs.ParseGroup(text)
	case len(digits) == hex.EncodedLen(len(g)):
		_, err = hex.Decode(g[:], []byte(digits))
	}
	if err != nil || len(digits) != hex.EncodedLen(len(g)) {
		err = fmt.Errorf("group %q: after 0x there must be the %d hexadecimal digits of a key; a name cannot begin with 0x", text, hex.EncodedLen(len(g)))
	}
	return g, err
}

// JoinedName returns the name of a group that a daemon lists.
func JoinedName(j *daemon.Joined) string {
	if j.Name != "" && !strings.HasPrefix(j.Name, keyPrefix) {
		return j.Name
	}
	return keyPrefix + j.Key
}

// IDs returns the ids of members, separated by blanks.
func IDs(members []evs.Member) string {
	if len(members) == 0 {
		return "none"
	}
	ids := make([]evs.ProcessorID, len(members))
	for i, m := range members {
		ids[i] = m.ID
	}
	return strings.Trim(fmt.Sprint(ids), "[]")
}

// Bytes returns a number of bytes with a unit: 1000 is 1.0 kB.
func Bytes(n float64) string { return scaled(n, "B") }

// scaled returns n with a prefix for the unit and at least two digits.
func scaled(n float64, unit string) string {
	prefixes := []string{"", "k", "M", "G"}
	i := 0
	for ; n >= 999.5 && i < len(prefixes)-1; i++ {
		n /= 1000
	}
	format := "%.1f %s%s"
	if i == 0 || n >= 99.95 {
		format = "%.0f %s%s"
	}
	return strings.TrimSpace(fmt.Sprintf(format, n, prefixes[i], unit))
}

// Age returns how long ago something was, in its largest unit: 90s, 5m, 3h, 12d.
func Age(d time.Duration) string {
	const day = 24 * time.Hour
	switch {
	case d < 2*time.Minute:
		return fmt.Sprintf("%ds", max(0, d)/time.Second)
	case d < 2*time.Hour:
		return fmt.Sprintf("%dm", d/time.Minute)
	case d < 2*day:
		return fmt.Sprintf("%dh", d/time.Hour)
	}
	return fmt.Sprintf("%dd", d/day)
}

// Latency returns a duration, rounded to about three digits.
func Latency(d time.Duration) string {
	switch {
	case d < time.Millisecond:
		return d.Round(time.Microsecond / 10).String()
	case d < time.Second:
		return d.Round(time.Microsecond * 10).String()
	}
	return d.Round(time.Millisecond).String()
}
