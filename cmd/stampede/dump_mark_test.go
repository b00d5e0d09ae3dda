package main

import (
	"fmt"
	"strings"
	"testing"

	"stampede/internal/testkit/testenv"
	"stampede/wire"
)

func TestDumpDoesNotShowTheMarkAsADebt(t *testing.T) {
	var text []byte
	for _, a := range []wire.Ack{
		{Echoes: []wire.Echo{{Member: 1}}, Debts: []uint8{1, 1, 255}},
		{Debts: []uint8{200, 1, 1}}, // Without the echo, processor 2 can also be the first member.
	} {
		b := a.AppendTo(make([]byte, wire.HeaderBytes))
		wire.PutHeader(b, &wire.Header{Kind: wire.KindAck, Sender: 2, Length: uint16(len(b))})
		wire.PutChecksum(b)
		text = fmt.Appendf(text, "%x\n", b)
	}
	file := testenv.TempFile(t, "acks", text)
	for flag, wanted := range map[string][]string{
		"--fields": {" debts [1 reading 255] ", " debts [200 1-or-reading 1] ", " mark 157 1 reading 1 ", " debt_or_mark 141 1 owed_or_reading 1 "},
		"--json":   {`"debts":[{"owed":1},{"reading":1},{"owed":255}]`, `"debts":[{"owed":200},{"owed_or_reading":1},{"owed":1}]`},
	} {
		got := strings.Join(strings.Fields(run(t, "dump", flag, file).stdout), " ")
		for _, want := range wanted {
			if !strings.Contains(got, want) {
				t.Errorf("%s: %q is missing in\n%s", flag, want, got)
			}
		}
	}
}
