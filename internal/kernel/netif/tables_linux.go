package netif

import (
	"encoding/binary"
	"net/netip"
	"os"
	"runtime"
	"syscall"

	"golang.org/x/sys/unix"
)

// Neighbour is an entry of the kernel's ARP or NDP table. The zero Neighbour means
// that there is no entry.
type Neighbour struct {
	state    uint16
	MAC      [6]byte
	Ethernet bool // whether the ARP or NDP entry is resolved to an Ethernet address, which is then in MAC
}

// Resolved reports whether the kernel sends packets to the neighbour at once.
func (n Neighbour) Resolved() bool {
	return n.state&(unix.NUD_PERMANENT|unix.NUD_NOARP|unix.NUD_REACHABLE|unix.NUD_STALE|unix.NUD_DELAY|unix.NUD_PROBE) != 0
}

// Unanswered reports whether the kernel has asked for the neighbour's address without success so far.
func (n Neighbour) Unanswered() bool { return n.state&(unix.NUD_INCOMPLETE|unix.NUD_FAILED) != 0 }

// Stale reports whether the kernel will verify the address when it next sends to the neighbour.
func (n Neighbour) Stale() bool { return n.state&unix.NUD_STALE != 0 }

// Tables follows the routes and neighbours of a network namespace (rtnetlink(7)). It needs
// no privilege, and is not safe for concurrent use.
type Tables struct {
	// Version grows with each change. RouteVersion grows with each change of a route, rule,
	// address or interface. Neither is ever 0.
	Version, RouteVersion uint64

	requests, events int // descriptors of two netlink sockets: one for queries, one for the kernel's notifications of changes
	neighbours       map[Hop]Neighbour
	incomplete       bool // whether netlink notifications were lost or a reload failed, so that the neighbour table must be read again
	buffer           []byte
}

// OpenTables reads the tables of the network namespace that the socket fd belongs to.
func OpenTables(fd int) (*Tables, error) {
	t := &Tables{RouteVersion: 1, requests: -1, events: -1, neighbours: map[Hop]Neighbour{}, buffer: make([]byte, 32<<10)}
	var groups uint32
	for _, g := range []int{
		unix.RTNLGRP_NEIGH, unix.RTNLGRP_LINK, unix.RTNLGRP_NEXTHOP, unix.RTNLGRP_IPV4_IFADDR,
		unix.RTNLGRP_IPV4_ROUTE, unix.RTNLGRP_IPV4_RULE, unix.RTNLGRP_IPV6_ROUTE, unix.RTNLGRP_IPV6_RULE,
	} {
		groups |= 1 << (g - 1)
	}
	var err error
	if t.requests, err = SocketBeside(fd, unix.AF_NETLINK, unix.SOCK_RAW, unix.NETLINK_ROUTE); err == nil {
		t.events, err = SocketBeside(fd, unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_NONBLOCK, unix.NETLINK_ROUTE)
	}
	if err == nil {
		err = unix.Bind(t.events, &unix.SockaddrNetlink{Family: unix.AF_NETLINK, Groups: groups})
	}
	if err == nil {
		err = t.Reload()
	}
	if err != nil {
		t.Close()
		return nil, os.NewSyscallError("netlink", err)
	}
	return t, nil
}

// Close closes the sockets of t. It may be called twice.
func (t *Tables) Close() {
	for _, fd := range []int{t.requests, t.events} {
		if fd >= 0 {
			unix.Close(fd)
		}
	}
	t.requests, t.events = -1, -1
}

// Events returns a descriptor that is readable while Update has something to do.
func (t *Tables) Events() int { return t.events }

// Update applies the changes that the kernel has announced. It does not block. The kernel does
// not announce that it begins to ask for an address; only Reload finds that out.
func (t *Tables) Update() {
	for {
		n, err := unix.Read(t.events, t.buffer)
		if err != nil && err != unix.ENOBUFS {
			break
		}
		messages, err := syscall.ParseNetlinkMessage(t.buffer[:max(n, 0)])
		if n < 0 || err != nil {
			t.incomplete = true
			t.RouteVersion++
		}
		t.apply(messages)
	}
	if t.incomplete {
		t.Reload()
	}
}

// Reload reads all neighbours. After an error t has none, and the next Update tries again.
func (t *Tables) Reload() error {
	messages, err := Request(t.requests, unix.RTM_GETNEIGH, unix.NLM_F_DUMP, make([]byte, unix.SizeofNdMsg))
	clear(t.neighbours)
	t.apply(messages)
	t.incomplete = err != nil
	return err
}

func (t *Tables) apply(messages []syscall.NetlinkMessage) {
	t.Version++
	for _, m := range messages {
		kind := m.Header.Type
		if kind != unix.RTM_NEWNEIGH && kind != unix.RTM_DELNEIGH && kind != unix.RTM_GETNEIGH {
			t.RouteVersion++
		} else if hop, n, ok := parseNeighbour(m.Data); ok && kind == unix.RTM_DELNEIGH {
			delete(t.neighbours, hop)
		} else if ok {
			t.neighbours[hop] = n
		}
	}
}

// parseNeighbour reads a struct ndmsg and its attributes.
func parseNeighbour(b []byte) (hop Hop, n Neighbour, ok bool) {
	const indexAt, stateAt, flagsAt = 4, 8, 10
	if len(b) < unix.SizeofNdMsg || b[0] != unix.AF_INET && b[0] != unix.AF_INET6 || b[flagsAt]&unix.NTF_PROXY != 0 {
		return hop, n, false
	}
	hop.Interface, n.state = int(binary.NativeEndian.Uint32(b[indexAt:])), binary.NativeEndian.Uint16(b[stateAt:])
	each(b[unix.SizeofNdMsg:], func(kind uint16, v []byte) {
		switch {
		case kind == unix.NDA_DST:
			hop.Addr, _ = netip.AddrFromSlice(v)
		case kind == unix.NDA_LLADDR && len(v) == len(n.MAC) && n.Resolved():
			n.MAC, n.Ethernet = [6]byte(v), true
		}
	})
	return hop, n, hop.Addr.IsValid()
}

// Neighbour returns the entry of a hop.
func (t *Tables) Neighbour(h Hop) Neighbour { return t.neighbours[h] }

// NextHop asks the kernel for the route of UDP datagrams between two addresses. zone is the
// interface of a link-local destination, or 0. The result is zero if there is no route, if the
// destination is this host, or if the route encapsulates packets.
func (t *Tables) NextHop(from, to netip.AddrPort, zone int) Hop {
	return nextHop(t.requests, from, to, zone)
}

// Route is Tables.NextHop for a single question, in the network namespace of the calling thread.
func Route(from, to netip.Addr) Hop {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_CLOEXEC, unix.NETLINK_ROUTE)
	if err != nil {
		return Hop{}
	}
	defer unix.Close(fd)
	return nextHop(fd, netip.AddrPortFrom(from, 0), netip.AddrPortFrom(to, 0), 0)
}

// nextHop asks on the netlink socket fd.
func nextHop(fd int, from, to netip.AddrPort, zone int) Hop {
	head := make([]byte, unix.SizeofRtMsg)
	head[0], head[1], head[2] = unix.AF_INET, 32, 32 // rtm_family, rtm_dst_len, rtm_src_len
	if to.Addr().Is6() {
		head[0], head[1], head[2] = unix.AF_INET6, 128, 128
	}
	port := func(a netip.AddrPort) []byte { return binary.BigEndian.AppendUint16(nil, a.Port()) }
	answers, _ := Request(fd, unix.RTM_GETROUTE, 0, head, Attribute(unix.RTA_OIF, Number(zone)),
		Attribute(unix.RTA_SRC, from.Addr().AsSlice()), Attribute(unix.RTA_DST, to.Addr().AsSlice()),
		Attribute(unix.RTA_IP_PROTO, []byte{unix.IPPROTO_UDP}), Attribute(unix.RTA_SPORT, port(from)), Attribute(unix.RTA_DPORT, port(to)))
	if len(answers) == 0 {
		return Hop{}
	}
	return parseRoute(answers[0].Data, to.Addr().WithZone(""))
}

// parseRoute reads a struct rtmsg and its attributes.
func parseRoute(b []byte, to netip.Addr) Hop {
	const typeAt = 7
	if len(b) < unix.SizeofRtMsg || b[typeAt] != unix.RTN_UNICAST {
		return Hop{}
	}
	hop, plain := Hop{Addr: to}, true
	each(b[unix.SizeofRtMsg:], func(kind uint16, v []byte) {
		switch {
		case kind == unix.RTA_OIF && len(v) == 4:
			hop.Interface = int(binary.NativeEndian.Uint32(v))
		case kind == unix.RTA_GATEWAY:
			hop.Addr, _ = netip.AddrFromSlice(v)
		case kind == unix.RTA_VIA && len(v) > 2: // a gateway of the other family follows its family
			hop.Addr, _ = netip.AddrFromSlice(v[2:])
		case kind == unix.RTA_ENCAP:
			plain = false
		}
	})
	if !plain {
		return Hop{}
	}
	return hop
}

// SocketBeside is socket(2) in the network namespace of the socket fd, which need not be that
// of the calling thread. After an error the descriptor is -1.
func SocketBeside(fd, domain, kind, protocol int) (int, error) {
	namespace := func(fd int) uint64 {
		cookie, _ := unix.GetsockoptUint64(fd, unix.SOL_SOCKET, unix.SO_NETNS_COOKIE) // 0 before Linux 5.14
		return cookie
	}
	s, err := unix.Socket(domain, kind|unix.SOCK_CLOEXEC, protocol)
	if err != nil || namespace(s) == namespace(fd) {
		return s, err
	}
	unix.Close(s)
	there, err := unix.IoctlRetInt(fd, unix.SIOCGSKNS)
	if err != nil {
		return -1, err
	}
	defer unix.Close(there)
	s = -1
	done := make(chan error)
	go func() {
		runtime.LockOSThread()
		home, err := unix.Open("/proc/thread-self/ns/net", unix.O_RDONLY|unix.O_CLOEXEC, 0)
		if err == nil {
			if err = unix.Setns(there, unix.CLONE_NEWNET); err == nil {
				s, err = unix.Socket(domain, kind|unix.SOCK_CLOEXEC, protocol)
			}
			if unix.Setns(home, unix.CLONE_NEWNET) == nil { // otherwise the thread ends with this goroutine
				runtime.UnlockOSThread()
			}
			unix.Close(home)
		}
		done <- err
	}()
	err = <-done
	return s, err
}
