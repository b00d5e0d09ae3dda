package bench

import (
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"

	"stampede/bench/internal/worker"
)

// Hosts on the loopback interface get even ports from this range. It lies below the ports that the kernel gives to
// clients and to sockets without a port, so none of those takes one before its worker has started.
const (
	firstLoopbackPort = 20_000
	loopbackPorts     = 10_000
)

// A reservation keeps other runs on this machine from choosing the same ports. It leaves those ports to the
// workers, and holds the odd TCP port above each one.
type reservation []net.Listener

// reserve returns n addresses of the loopback interface, of IP version 4 or 6, whose ports are free for UDP and TCP.
func (r *reservation) reserve(ip, n int) (list []netip.AddrPort, err error) {
	loopback := netip.AddrFrom4([4]byte{127, 0, 0, 1})
	if ip == 6 {
		loopback = netip.IPv6Loopback()
	}
	for _, i := range rand.Perm(loopbackPorts / 2) {
		address := netip.AddrPortFrom(loopback, uint16(firstLoopbackPort+2*i))
		if err = r.add(address); err != nil {
			continue
		}
		list = append(list, address)
		if len(list) == n {
			return list, nil
		}
	}
	return nil, fmt.Errorf("bench: found only %d of %d free ports: %w", len(list), n, err)
}

// add reserves an address, unless another run has it or a program uses it. A replica serves its clients at the TCP port
// with the number of its UDP port, so both must be free.
func (r *reservation) add(address netip.AddrPort) error {
	lock, err := net.Listen("tcp", fmt.Sprint("127.0.0.1:", address.Port()+1))
	if err != nil {
		return err
	}
	ports := []uint16{address.Port()}
	sockets := worker.ServerSockets{TCP: ports, UDP: ports}
	if err := sockets.CheckFree(address.Addr()); err != nil {
		lock.Close()
		return err
	}
	*r = append(*r, lock)
	return nil
}

// release lets other runs choose the ports again.
func (r *reservation) release() {
	for _, lock := range *r {
		lock.Close()
	}
	*r = nil
}
