package sock

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"

	"stampede/internal/kernel/netif"
)

// outlets opens further UDP sockets that send from the address and port of the first one, each
// with a send buffer of its own. They form a group of SO_REUSEPORT whose program gives all
// arrivals to the first socket (socket(7)).
type outlets struct {
	*base
	first int // descriptor of the original unicast socket, which gets all arrivals of its SO_REUSEPORT group
	side  int // descriptor of the extra socket that sends to hosts that have not answered ARP or NDP; -1 = none yet
}

// reservePort makes a UDP socket that is not bound yet the first of a group. Such a socket cannot
// join another group, so binding it to a port that is in use still fails. The caller must call
// sharePort(fd, false) after bind.
func reservePort(fd int) {
	if sharePort(fd, true) == nil && steerToFirst(fd) != nil {
		sharePort(fd, false) // outlets.replace reports the error if a further socket is needed
	}
}

// steerToFirst makes the kernel give all arrivals for the group of fd to its first socket. It
// fails for a socket that was bound without a group.
func steerToFirst(fd int) error {
	attach := func(program *unix.SockFprog) error {
		return unix.SetsockoptSockFprog(fd, unix.SOL_SOCKET, unix.SO_ATTACH_REUSEPORT_CBPF, program)
	}
	err := errors.ErrUnsupported // an emulation of Linux that accepts an empty program ignores the option
	if attach(new(unix.SockFprog)) != nil {
		err = attach(&unix.SockFprog{Len: 1, Filter: &unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K, K: 0}})
	}
	return os.NewSyscallError("setsockopt SO_ATTACH_REUSEPORT_CBPF", err)
}

// sharePort sets whether other sockets of this user may join the group of fd.
func sharePort(fd int, on bool) error {
	return os.NewSyscallError("setsockopt SO_REUSEPORT", unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_REUSEPORT, number(on)))
}

// number returns the value of a socket option that is on or off.
func number(on bool) int {
	if on {
		return 1
	}
	return 0
}

// replace returns a new socket with the options of model, and closes old. The kernel still sends
// what it keeps for a closed socket. After an error, replace returns old.
func (o *outlets) replace(old, model int) (int, error) {
	p := o.plan
	family, level, options := unix.AF_INET, unix.IPPROTO_IP, []int{unix.IP_MTU_DISCOVER, unix.IP_MULTICAST_TTL, unix.IP_MULTICAST_LOOP}
	if p.v6 {
		family, level = unix.AF_INET6, unix.IPPROTO_IPV6
		options = []int{unix.IPV6_V6ONLY, unix.IPV6_MTU_DISCOVER, unix.IPV6_DONTFRAG, unix.IPV6_MULTICAST_HOPS, unix.IPV6_MULTICAST_LOOP}
	}
	fd, err := netif.SocketBeside(o.first, family, unix.SOCK_DGRAM|unix.SOCK_NONBLOCK, unix.IPPROTO_UDP)
	if err != nil {
		return old, os.NewSyscallError("socket", err)
	}
	inherit := func(level, option int) {
		if v, err := unix.GetsockoptInt(model, level, option); err == nil {
			unix.SetsockoptInt(fd, level, option, v)
		}
	}
	for _, option := range options {
		inherit(level, option)
	}
	o.mark(fd, family)
	inherit(unix.IPPROTO_UDP, unix.UDP_GRO)      // the kernel asks any socket of the group whether to merge arrivals
	request := o.status.info.SendBufferBytes / 2 // The kernel doubles it. The buffer of model may have shrunk.
	if unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_SNDBUFFORCE, request) != nil {
		unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_SNDBUF, request)
	}
	if p.multicast() {
		setMulticastInterface(fd, p) // fails if the interface is gone; Rejoin sets it again
	}
	// If reservePort has failed, the kernel would spread the arrivals over sockets that nobody reads.
	if err = errors.Join(p.confine(fd), sharePort(o.first, true), steerToFirst(o.first), sharePort(fd, true)); err == nil {
		err = bind(fd, o.status.info.Local, p.v6, &o.zones)
	}
	if err != nil {
		unix.Close(fd)
		return old, err
	}
	o.close(old)
	return fd, nil
}

// close closes a socket that replace has returned.
func (o *outlets) close(fd int) {
	if fd >= 0 && fd != o.first {
		unix.Close(fd)
	}
}
