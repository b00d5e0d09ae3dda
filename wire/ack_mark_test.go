package wire

import (
	"strings"
	"testing"
)

func TestDumpDoesNotShowTheMarkAsADebt(t *testing.T) {
	for _, c := range []struct {
		name   string
		sender ProcessorID
		ack    Ack
		want   string
	}{
		{"the lowest ID is first", 1, Ack{Debts: []uint8{1, 1, 255}}, "[reading 1 255]"},
		{"all lower IDs are echoed", 3, Ack{Echoes: []Echo{{Member: 1}, {Member: 2}, {Member: 4}}, Debts: []uint8{1, 9, 1, 1}}, "[1 9 reading 1]"},
		{"echoes and shares add up", 3, Ack{Echoes: []Echo{{Member: 2}}, Shares: []Share{{Member: 1}}, Debts: []uint8{9, 0, 1}}, "[9 0 reading]"},
		{"a member counts once", 3, Ack{Echoes: []Echo{{Member: 2}}, Shares: []Share{{Member: 2}, {Member: 3}}, Debts: []uint8{1, 1, 1, 1}},
			"[1 1-or-reading 1-or-reading 1]"},
		{"the IDs have gaps", 1 << 31, Ack{Echoes: []Echo{{Member: 10}}, Debts: []uint8{255, 1}}, "[255 1-or-reading]"},
		{"the sender owes itself", 1, Ack{Debts: []uint8{2, 1}}, "[2 1]"},
		{"the debts end before the sender", 2, Ack{Echoes: []Echo{{Member: 1}}, Debts: []uint8{1}}, "[1]"},
	} {
		b := finish(c.ack.AppendTo(make([]byte, HeaderBytes)), Header{Kind: KindAck, Sender: c.sender})
		if got := Dump(b); !strings.HasSuffix(got, " debts "+c.want) {
			t.Errorf("%s: the dump is\n%s, want the debts %s", c.name, got, c.want)
		}
	}
}
