package udpcost

import (
	"maps"
	"net/netip"
	"os"
	"slices"
	"strings"
	"testing"

	"stampede/internal/testkit/testenv"
	"stampede/sock"
)

var others = []Way{SockUncoalesced, Trains, Batches, Conn}

func TestMain(m *testing.M) {
	Serve(slices.Concat(others, []Way{Sock}, slices.Collect(maps.Values(spoiled)))...)
	testenv.RealPackage()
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
	testenv.NotShort(t)
	s, err := sock.Open(sock.Config{Bind: home, GSO: sock.On, GRO: sock.On})
	if err != nil {
		testenv.Skip(t, "needs a kernel with trains: "+err.Error())
	}
	s.Close()
	for _, sizes := range AllSizes {
		for _, w := range append(others, Sock) {
			if c, err := Round(sizes, 2, w); err != nil || c[0].Send <= 0 || c[0].Receive <= 0 {
				t.Errorf("%s, %s sizes: %+v, %v", w.Name, sizes, c, err)
			}
		}
	}
}

func TestEachDatagramOfAStreamIsTimedAndChecked(t *testing.T) {
	const count = 50 // so few that a stock receive buffer holds all
	for _, w := range []Way{Sock, SockUncoalesced, Conn} {
		latencies, err := timeStream(w, count)
		if err != nil || len(latencies) != count || slices.Min(latencies) <= 0 {
			t.Errorf("%s: the latencies are %v: %v", w.Name, latencies, err)
		}
	}
	cut := spoil("cut", func(b []Datagram) { b[0].Payload = b[0].Payload[:100] })
	if _, err := timeStream(cut, count); err == nil || !strings.Contains(err.Error(), "is not as it was sent") {
		t.Errorf("datagrams that are cut give the error %v", err)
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

func spoil(name string, f func([]Datagram)) Way {
	return Way{name, func() (Endpoint, error) {
		e, err := Sock.Open()
		return spoiler{e, f}, err
	}}
}

// spoiled has ways that send wrong datagrams, by the expected complaint.
var spoiled = map[string]Way{
	"datagram 0 arrived twice":         spoil("twice", func(b []Datagram) { b[1] = b[0] }),
	"datagram 1 is not as it was sent": spoil("cut", func(b []Datagram) { b[1].Payload = b[1].Payload[:100] }),
	"datagram 2 is not as it was sent": spoil("changed", func(b []Datagram) { b[2].Payload = b[0].Payload }),
	"has only 16 bytes":                spoil("empty", func(b []Datagram) { b[1].Payload = nil }),
}

func TestWrongDatagramsFailTheRound(t *testing.T) {
	for want, w := range spoiled {
		if _, err := Round(Equal, 1, w); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
