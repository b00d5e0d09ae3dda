package wireguard

import (
	"net/netip"
	"os"
	"slices"
	"testing"

	"golang.zx2c4.com/wireguard/conn"

	"stampede/internal/suites/udpcost"
)

var wireguard = udpcost.Way{Name: "wireguard-go", Open: open}

var all = []udpcost.Way{udpcost.Sock, udpcost.SockUncoalesced, udpcost.Conn, udpcost.Batches, udpcost.Trains, wireguard}

func TestMain(m *testing.M) {
	udpcost.Serve(all...)
	os.Exit(m.Run())
}

func BenchmarkSock(b *testing.B) {
	for _, sizes := range udpcost.AllSizes {
		b.Run(string(sizes)+"/"+wireguard.Name, func(b *testing.B) { udpcost.Compare(b, wireguard, sizes) })
	}
}

// BenchmarkAll measures all ways in the same round, for the table in docs/transport.md.
func BenchmarkAll(b *testing.B) {
	for _, sizes := range udpcost.AllSizes {
		b.Run(string(sizes), func(b *testing.B) { udpcost.Report(b, sizes, all...) })
	}
}

// BenchmarkLatency measures the last column of that table.
func BenchmarkLatency(b *testing.B) { udpcost.ReportLatency(b, all...) }

// endpoint is a StdNetBind. It listens on all addresses: it has no setting for this.
type endpoint struct {
	conn.Bind
	port    uint16
	receive conn.ReceiveFunc // for IPv4

	in, out [][]byte
	sizes   []int
	from    []conn.Endpoint
	memory  []byte // of out
}

func open() (udpcost.Endpoint, error) {
	bind := conn.NewStdNetBind()
	receivers, port, err := bind.Open(0)
	if err != nil {
		return nil, err
	}
	n := bind.BatchSize()
	e := &endpoint{
		Bind: bind, port: port, receive: receivers[0],
		sizes: make([]int, n), from: make([]conn.Endpoint, n), memory: make([]byte, n*udpcost.MaxBytes),
	}
	for range n {
		e.in = append(e.in, make([]byte, 64<<10))
	}
	return e, nil
}

func (e *endpoint) Local() netip.AddrPort {
	return netip.AddrPortFrom(netip.AddrFrom4([4]byte{127, 0, 0, 1}), e.port)
}

// Send copies each datagram once, because a Bind does not gather. The Bind makes a train by
// appending to its first datagram, which moves nothing if the others follow it in memory.
func (e *endpoint) Send(to netip.AddrPort, burst []udpcost.Datagram) error {
	peer := &conn.StdNetEndpoint{AddrPort: to}
	for some := range slices.Chunk(burst, e.BatchSize()) {
		e.out = e.out[:0]
		free := e.memory
		for _, d := range some {
			e.out = append(e.out, append(append(free[:0], d.Header...), d.Payload...))
			free = free[d.Len():]
		}
		if err := e.Bind.Send(e.out, peer); err != nil {
			return err
		}
	}
	return nil
}

func (e *endpoint) Receive(f func([]byte)) error {
	n, err := e.receive(e.in, e.sizes, e.from)
	for i, size := range e.sizes[:n] {
		if size > 0 {
			f(e.in[i][:size])
		}
	}
	return err
}
