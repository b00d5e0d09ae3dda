package capture

import (
	"bytes"
	"io"
	"net/netip"
	"testing"
	"time"

	"stampede/internal/testkit/testenv"
	"stampede/wire"
)

func TestWrittenDatagramsAreReadAgain(t *testing.T) {
	b := make([]byte, 200)
	wire.PutHeader(b, &wire.Header{Kind: wire.KindStream, Length: uint16(len(b)), Sender: 1, Cluster: 7})
	at, now := netip.MustParseAddrPort, time.Unix(1_700_000_000, 123_456_789)
	all := []Datagram{
		{Bytes: b, Time: now, From: at("10.0.0.1:5501"), To: at("239.1.1.1:5500")},
		{Bytes: b, Time: now, From: at("[fd00::1]:5501"), To: at("[fd00::2]:5502")},
		{Bytes: b[:100], Missing: 100, Time: now, From: at("10.0.0.1:5501"), To: at("10.0.0.2:5502")},
		{Bytes: b},
	}
	var file bytes.Buffer
	w, err := NewWriter(&file)
	testenv.Must(t, err)
	for _, d := range all {
		testenv.Must(t, w.Write(d))
	}
	if w.Write(Datagram{Bytes: make([]byte, 1<<16)}) == nil {
		t.Error("a datagram of 64 KiB was written")
	}
	all[3] = Datagram{Bytes: b, Time: time.Unix(0, 0), From: noAddress, To: noAddress}
	r, err := NewReader(&file)
	testenv.Must(t, err)
	for i, want := range all {
		d, _, err := r.Next()
		if err != nil || !bytes.Equal(d.Bytes, want.Bytes) || !d.Time.Equal(want.Time) || d.From != want.From || d.To != want.To || d.Missing != want.Missing {
			t.Errorf("datagram %d: %+v, %v", i, d, err)
		}
	}
	if _, _, err := r.Next(); err != io.EOF {
		t.Errorf("at the end: %v", err)
	}
}
