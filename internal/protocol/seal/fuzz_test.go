package seal

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"os"
	"testing"

	"stampede/wire"
)

// FuzzOpen gives a processor any bytes as a sealed datagram. It opens only what the processors
// of the test have sealed, and afterwards it still opens what they seal. Then the same bytes
// are the content of a datagram that is sealed: opening it returns them.
func FuzzOpen(f *testing.F) {
	text, err := os.ReadFile(vectorsFile)
	if err != nil {
		f.Fatal(err)
	}
	var v vectors
	if err := json.Unmarshal(text, &v); err != nil {
		f.Fatal(err)
	}
	genuine := map[string]bool{}
	for _, d := range v.Datagrams {
		genuine[d.Sealed] = genuine[d.Sealed] || d.Verdict == "ok"
		f.Add(unhex(f, d.Sealed))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		from, to := v.sealer(t), v.sealer(t)
		if _, verdict := to.Open(bytes.Clone(b)); verdict == wire.OK {
			if !genuine[hex.EncodeToString(b)] {
				t.Errorf("a forged datagram was opened: %x", b)
			}
			from.Open(bytes.Clone(b)) // its next counter is then higher than that of b
		}
		if len(b) < wire.HeaderBytes || len(b) > 60_000 {
			return
		}
		clear := bytes.Clone(b)
		var h wire.Header
		wire.ReadHeader(clear, &h)
		h.Cluster, h.Flags, h.Length = v.Cluster, 0, uint16(len(clear))
		h.Kind = max(h.Kind%wire.NumKinds, 1)
		if h.Kind <= wire.KindNack || h.Kind == wire.KindHello { // these have the key of a configuration
			h.Config = v.Configuration.id().Tag()
			h.Sender = 2 - h.Sender%2 // a member stays the sender, because a forgery in its name must not shut it out
			h.Seq %= reach
		}
		wire.PutHeader(clear, &h)
		setFresh(from, b[2]&wire.FlagFresh != 0)
		if got, verdict := to.Open(sealed(from, clear)); verdict != wire.OK || !bytes.Equal(got, clear) {
			t.Errorf("%v: %x, want %x", verdict, got, clear)
		}
	})
}
