package wireshark

import (
	"strings"
	"testing"

	"stampede/internal/testkit/testenv"
	"stampede/wire"
)

// A filter on debts must not find the mark.
func TestMarkHasFieldsOfItsOwn(t *testing.T) {
	cases := []struct {
		sender wire.ProcessorID
		ack    wire.Ack
		want   string // the values of the fields owed, reading and owed_or_reading
	}{
		{1, wire.Ack{Debts: []uint8{1, 255}}, "255;1;"},
		{1, wire.Ack{Debts: []uint8{2, 1}}, "2,1;;"},
		{3, wire.Ack{Echoes: []wire.Echo{{Member: 2}, {Member: 4}}, Shares: []wire.Share{{Member: 1}}, Debts: []uint8{1, 9, 1, 1}}, "1,9,1;1;"},
		{3, wire.Ack{Echoes: []wire.Echo{{Member: 2}}, Shares: []wire.Share{{Member: 2}, {Member: 3}}, Debts: []uint8{1, 1, 1, 7}}, "1,7;;1,1"},
		{1 << 31, wire.Ack{Debts: []uint8{255, 1}}, "255;;1"},
	}
	var acks [][]byte
	var want []string
	for _, c := range cases {
		b := c.ack.AppendTo(make([]byte, wire.HeaderBytes))
		wire.PutHeader(b, &wire.Header{Kind: wire.KindAck, Sender: c.sender, Length: uint16(len(b))})
		acks = append(acks, b)
		want = append(want, c.want+"\n")
	}
	out, err := testenv.Tshark(t, "stampede.lua", captureOf(t, acks), "-Y", "stampede", "-T", "fields", "-E", "separator=;",
		"-e", "stampede.debt.owed", "-e", "stampede.mark.reading", "-e", "stampede.debt_or_mark.owed_or_reading").Output()
	if err != nil || string(out) != strings.Join(want, "") {
		t.Errorf("tshark: %v\n%s\nwant\n%s", err, out, strings.Join(want, ""))
	}
}
