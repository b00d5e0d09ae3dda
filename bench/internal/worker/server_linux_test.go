package worker

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"syscall"
	"testing"

	"stampede/internal/testkit/testenv"
)

func TestSocketOfAnotherServerIsRefused(t *testing.T) {
	tcp, err := net.Listen("tcp4", "127.0.0.1:0")
	testenv.Must(t, err)
	defer tcp.Close()
	udp, err := net.ListenPacket("udp4", "127.0.0.1:0")
	testenv.Must(t, err)
	defer udp.Close()
	name := fmt.Sprint("@bench-test-", tcp.Addr())
	padded, err := net.Listen("unix", name+"\x00\x00")
	testenv.Must(t, err)
	defer padded.Close()
	port := func(a net.Addr) uint16 { return netip.MustParseAddrPort(a.String()).Port() }

	for sockets, want := range map[*ServerSockets]error{
		{TCP: []uint16{0, port(tcp.Addr())}}:                          syscall.EADDRINUSE,
		{UDP: []uint16{port(udp.LocalAddr())}}:                        syscall.EADDRINUSE,
		{Abstract: name}:                                              syscall.EADDRINUSE,
		{TCP: []uint16{0}, UDP: []uint16{0}, Abstract: "@bench-test"}: nil,
	} {
		_, err := Open(t.Context(), &Assignment{Bind: netip.MustParseAddrPort("127.0.0.1:0"), MustBeFree: sockets})
		if !errors.Is(err, want) {
			t.Errorf("%+v: the error is %v, want %v", sockets, err, want)
		}
	}
}

// ownServer names this process as its server, whose CPU time then counts twice.
type ownServer struct{ Service }

func (ownServer) ServerPID() int { return os.Getpid() }

func TestCPUTimeIncludesTheServer(t *testing.T) {
	w := worker{system: ServiceSystem(ownServer{}, &Assignment{}, nil)}
	own := cpuTime()
	if both := w.read().CPU; both < 2*own {
		t.Errorf("the worker has used %d ns, and reports %d ns together with an equal server", own, both)
	}
}
