package sock

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"net/netip"
	"os"
	"strings"

	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"

	"stampede/internal/kernel/netif"
)

// base is what all parts of a socket share.
type base struct {
	kernel kernel
	plan   *plan
	status *status
	zones  zones
	gso    fallback // from trains to single datagrams

	lacksIsolation bool // whether the sender has failed to keep absent hosts out of the send buffer
}

func (b *base) set(fd, level, option, value int, name string) error {
	return os.NewSyscallError("setsockopt "+name, b.kernel.setsockopt(fd, level, option, value))
}

func (b *base) attachFilter(fd int, program []bpf.RawInstruction) error {
	return os.NewSyscallError("setsockopt SO_ATTACH_FILTER", b.kernel.attachFilter(fd, program))
}

// trySet sets an option that the socket can do without.
func (b *base) trySet(fd, level, option, value int, name string) {
	if err := b.set(fd, level, option, value, name); err != nil {
		b.status.degrade(strings.ToLower(name), err)
	}
}

// mark applies Config.DSCP to a socket of an address family. A packet socket gets only the priority, because
// its sender writes the IP headers.
func (b *base) mark(fd, family int) {
	var err error
	switch {
	case b.plan.DSCP == 0:
		return
	case family == unix.AF_INET:
		err = b.set(fd, unix.IPPROTO_IP, unix.IP_TOS, b.plan.trafficClass(), "IP_TOS")
	case family == unix.AF_INET6:
		err = b.set(fd, unix.IPPROTO_IPV6, unix.IPV6_TCLASS, b.plan.trafficClass(), "IPV6_TCLASS")
	}
	const lowerEffort, bulkClass = 1, 1 // a code point (RFC 8622), and the upper three bits of CS1 and AF1x (RFC 4594)
	priority := 6                       // TC_PRIO_INTERACTIVE, the highest that needs no privilege
	if b.plan.DSCP == lowerEffort || b.plan.DSCP>>3 == bulkClass {
		priority = 0
	}
	// This comes last, because IP_TOS sets a priority by the obsolete meaning of its bits.
	if err = errors.Join(err, b.set(fd, unix.SOL_SOCKET, unix.SO_PRIORITY, priority, "SO_PRIORITY")); err != nil {
		b.status.degrade("dscp", err)
	}
}

// lookUpRoute returns a new connected socket, which the caller can ask about its route and must close. The socket is in the
// network namespace of the descriptor beside.
func (b *base) lookUpRoute(beside int, from netip.Addr, to netip.AddrPort) (int, error) {
	p := b.plan
	fd, err := netif.SocketBeside(beside, addressFamily(p.v6), unix.SOCK_DGRAM, unix.IPPROTO_UDP)
	if err != nil {
		return -1, os.NewSyscallError("socket", err)
	}
	level, class := unix.IPPROTO_IP, unix.IP_TOS
	if p.v6 {
		level, class = unix.IPPROTO_IPV6, unix.IPV6_TCLASS
	}
	// Rules may route by the mark and by the source. Open reports it if these cannot be set.
	unix.SetsockoptInt(fd, level, class, p.trafficClass())
	if from.IsValid() {
		bind(fd, netip.AddrPortFrom(from, 0), p.v6, &b.zones)
	}
	if err := unix.Connect(fd, sockaddr(to, p.v6, &b.zones)); err != nil {
		unix.Close(fd)
		return -1, os.NewSyscallError("connect", err)
	}
	return fd, nil
}

func (b *base) setReceiveBuffer(fd int) int {
	return b.setBuffer(fd, "receive buffer", unix.SO_RCVBUFFORCE, unix.SO_RCVBUF, b.plan.ReceiveBufferBytes, defaultReceiveBuffer)
}

// setBuffer sets the size of a buffer, configured or else byDefault, and
// returns the size that the kernel reports, which is twice the requested one
// (socket(7)). Only a configured size that was not granted is a degradation.
func (b *base) setBuffer(fd int, what string, force, option, configured, byDefault int) int {
	wanted := min(cmp.Or(configured, byDefault), math.MaxInt32/2) // the kernel doubles it
	err := b.kernel.setsockopt(fd, unix.SOL_SOCKET, force, wanted)
	if err != nil { // without CAP_NET_ADMIN the sysctls limit the size
		err = b.kernel.setsockopt(fd, unix.SOL_SOCKET, option, wanted)
	}
	granted, readErr := b.kernel.getsockopt(fd, unix.SOL_SOCKET, option)
	if err = errors.Join(err, readErr); err != nil {
		b.status.degrade(what, err)
	} else if configured != 0 && granted < 2*wanted {
		b.status.degrade(what, fmt.Errorf("%d bytes granted of %d: raise net.core.rmem_max and wmem_max", granted/2, wanted))
	}
	return granted
}
