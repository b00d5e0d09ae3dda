package layout

import (
	"bytes"
	"strings"
	"testing"

	"stampede/wire"
)

func TestPrint(t *testing.T) {
	all := valid()
	sealed := append(bytes.Clone(all["hold"]), make([]byte, wire.SealBytes)...)
	wire.MarkSealed(sealed, len(sealed), 0xc8508d71)
	fresh := append(bytes.Clone(all["ack"]), make([]byte, wire.TagBytes+wire.FreshBytes+8)...)
	wire.MarkSealed(fresh, len(fresh), 0xc8508d71)
	wire.MarkFresh(fresh)
	for _, c := range []struct {
		name string
		b    []byte
		want []string
	}{
		{"ack", all["ack"], []string{"\n0 160 datagram\n", "\n1 1 kind 2 ack\n", " cluster 1122334455667788 ", "\n120 4 member 3 "}},
		{"messages", all["messages and a fragment"], []string{
			" flags 02 agreed\n", ` payload "hello" `, ` name "news"`, " flags 07 safe inline\n"}},
		{"sealed", sealed, []string{"\n100 16 tag ", "\n116 24 nonce "}},
		{"fresh", fresh, []string{"\n160 16 tag ", "\n176 8 fresh ", "\n184 8 nonce "}},
		{"cut", all["ack"][:130], []string{"\n128 2 undecoded ffff\n"}},
	} {
		root, _ := Read(c.b)
		var text strings.Builder
		root.Print(&text)
		got := "\n"
		for line := range strings.Lines(text.String()) {
			got += strings.Join(strings.Fields(line), " ") + "\n"
		}
		for _, want := range c.want {
			if !strings.Contains(got, want) {
				t.Errorf("%s: %q is missing in%s", c.name, want, got)
			}
		}
	}
}

func TestErrorsNameThePlace(t *testing.T) {
	all := valid()
	for _, c := range []struct {
		b    []byte
		want string
	}{
		{nil, "header.version at byte 0 needs 1 bytes, and 0 are left"},
		{all["ack"][:130], "echo.sent at byte 128 needs 8 bytes, and 2 are left"},
		{append(bytes.Clone(all["hold"]), 1), "1 bytes are left from byte 100 on"},
		{all["padding"][:75], "frame.length at byte 74 needs 2 bytes, and 1 are left"},
		{all["padding"][:79], "the message at byte 72 needs 10 bytes, and 3 are left"},
	} {
		if _, err := Read(c.b); err == nil || err.Error() != c.want {
			t.Errorf("%v, want %s", err, c.want)
		}
	}
}
