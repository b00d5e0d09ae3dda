package udpcost

import (
	"net/netip"
	"os"
	"slices"
	"strings"
	"testing"
)

var others = []Way{Trains, Batches, Conn}

func TestMain(m *testing.M) {
	Serve(append(others, Sock)...)
	os.Exit(m.Run())
}

func BenchmarkSock(b *testing.B) {
	for _, sizes := range AllSizes {
		for _, w := range others {
			b.Run(string(sizes)+"/"+w.Name, func(b *testing.B) { Compare(b, w, sizes) })
		}
	}
}

func TestEveryWayDelivers(t *testing.T) {
	for _, sizes := range AllSizes {
		for _, w := range append(others, Sock) {
			if c, err := Round(sizes, 2, w); err != nil || c[0].Send <= 0 || c[0].Receive <= 0 {
				t.Errorf("%s, %s sizes: %+v, %v", w.Name, sizes, c, err)
			}
		}
	}
}

// spoiler changes each burst before it is sent.
type spoiler struct {
	Endpoint
	spoil func([]Datagram)
}

func (s spoiler) Send(to netip.AddrPort, burst []Datagram) error {
	burst = slices.Clone(burst)
	s.spoil(burst)
	return s.Endpoint.Send(to, burst)
}

func TestWrongDatagramsFailTheRun(t *testing.T) {
	for _, c := range []struct {
		want  string
		spoil func([]Datagram)
	}{
		{"arrived twice", func(b []Datagram) { b[1] = b[0] }},
		{"not as it was sent", func(b []Datagram) { b[1].Payload = b[1].Payload[:100] }},
		{"not as it was sent", func(b []Datagram) { b[1].Payload = b[0].Payload }},
		{"has only 16 bytes", func(b []Datagram) { b[1].Payload = nil }},
	} {
		spoiled := Way{Sock.Name, func() (Endpoint, error) {
			e, err := Sock.Open()
			return spoiler{e, c.spoil}, err
		}}
		if _, err := Round(Equal, 1, spoiled); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("got %v, want %q", err, c.want)
		}
	}
}
