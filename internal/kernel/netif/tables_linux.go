package netif

import (
	"encoding/binary"
	"net/netip"
	"os"
	"runtime"
	"sync"
	"sync/atomic"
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
//
// Only Close waits. The kernel may answer a request only after another program has reset a network card, so a
// goroutine makes the requests. The kernel sends the neighbours to the socket of its notifications,
// which keeps both in order.
type Tables struct {
	// Version grows with each change. RouteVersion grows with each change of a route, rule,
	// address or interface. Neither is ever 0.
	Version, RouteVersion uint64

	requests, events int // descriptors of two netlink sockets: one for routes, one for neighbours and notifications
	neighbours       map[Hop]Neighbour
	buffer           []byte
	tos              int // IP_TOS of the socket whose routes are wanted, because rules may route by it

	questions, answers chan question
	open               int          // questions whose answers Update has yet to take
	unsent             atomic.Int32 // questions whose neighbour the goroutine has yet to request
	asking             sync.WaitGroup
}

// Way is the route to one destination, as far as Tables knows it.
type Way struct {
	// Hop is zero if there is no route, if the destination is this host, or if the route encapsulates packets.
	Hop     Hop
	version uint64 // RouteVersion when Hop was requested; 0 = never
	asked   bool   // whether an answer is awaited
}

// question asks for the route of UDP datagrams between two addresses.
type question struct {
	way      *Way
	from, to netip.AddrPort
	zone     int
	answer   Way
}

// maxQuestions limits the open questions, so that their answers fit into the socket's buffer.
const maxQuestions = 64

// OpenTables follows the tables of the network namespace that the socket fd belongs to.
func OpenTables(fd int) (*Tables, error) {
	t := &Tables{
		Version: 1, RouteVersion: 1, requests: -1, events: -1, neighbours: map[Hop]Neighbour{}, buffer: make([]byte, 32<<10),
		questions: make(chan question, maxQuestions), answers: make(chan question, maxQuestions),
	}
	t.tos, _ = unix.GetsockoptInt(fd, unix.IPPROTO_IP, unix.IP_TOS)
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
	if err != nil {
		t.Close()
		return nil, os.NewSyscallError("netlink", err)
	}
	t.asking.Go(t.answer)
	return t, nil
}

// Close closes the sockets of t. It may be called twice.
func (t *Tables) Close() {
	if t.requests >= 0 {
		close(t.questions)
		t.asking.Wait()
	}
	for _, fd := range []int{t.requests, t.events} {
		if fd >= 0 {
			unix.Close(fd)
		}
	}
	t.requests, t.events = -1, -1
}

// Events returns a descriptor that is readable while Update has something to do.
func (t *Tables) Events() int { return t.events }

// Update applies the answers, and the changes that the kernel has announced. It reports whether all
// questions are answered.
func (t *Tables) Update() (complete bool) {
	complete = t.unsent.Load() == 0
	for {
		n, err := unix.Read(t.events, t.buffer)
		if err != nil && err != unix.ENOBUFS {
			break
		}
		messages, err := syscall.ParseNetlinkMessage(t.buffer[:max(n, 0)])
		if n < 0 || err != nil { // notifications were lost
			clear(t.neighbours)
			t.RouteVersion++
		}
		t.apply(messages)
	}
	for len(t.answers) > 0 {
		q := <-t.answers
		*q.way = q.answer
		t.open--
		t.Version++
	}
	return complete
}

func (t *Tables) apply(messages []syscall.NetlinkMessage) {
	t.Version++
	for _, m := range messages {
		switch kind := m.Header.Type; kind {
		case unix.NLMSG_ERROR: // ends an answer
		case unix.RTM_NEWNEIGH, unix.RTM_DELNEIGH, unix.RTM_GETNEIGH:
			if hop, n, ok := parseNeighbour(m.Data); ok && kind == unix.RTM_DELNEIGH {
				delete(t.neighbours, hop)
			} else if ok {
				t.neighbours[hop] = n
			}
		default:
			t.RouteVersion++
		}
	}
}

// Neighbour returns the entry for the next hop of w. current is false if w may be out of date.
func (t *Tables) Neighbour(w *Way) (n Neighbour, current bool) {
	return t.neighbours[w.Hop], w.version == t.RouteVersion
}

// Ask requests the route between two addresses, and its neighbour; a later Update sets w. zone is the interface of
// a link-local destination, or 0. Ask returns false if too many questions are open.
//
// The kernel does not announce that it begins to ask for an Ethernet address; only Ask finds that out.
func (t *Tables) Ask(w *Way, from, to netip.AddrPort, zone int) bool {
	if !w.asked && t.open < maxQuestions {
		w.asked = true
		t.open++
		t.unsent.Add(1)
		t.questions <- question{w, from, to, zone, Way{version: t.RouteVersion}}
	}
	return w.asked
}

// answer answers the questions until Close.
func (t *Tables) answer() {
	for q := range t.questions {
		hop := nextHop(t.requests, q.from, q.to, q.zone, t.tos)
		q.answer.Hop = hop
		t.answers <- q
		family := familyOf(hop.Addr)
		// Without a hop, the reply is an error, which makes Events readable all the same.
		send(t.events, unix.RTM_GETNEIGH, 0, []byte{family, 0, 0, 0}, Number(hop.Interface), Number(0), Attribute(unix.NDA_DST, hop.Addr.AsSlice()))
		t.unsent.Add(-1)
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

// Route returns Way.Hop for two addresses, and waits for it. It asks in the network namespace of the calling thread.
func Route(from, to netip.Addr) Hop {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_CLOEXEC, unix.NETLINK_ROUTE)
	if err != nil {
		return Hop{}
	}
	defer unix.Close(fd)
	return nextHop(fd, netip.AddrPortFrom(from, 0), netip.AddrPortFrom(to, 0), 0, 0)
}

// nextHop asks on the netlink socket fd.
func nextHop(fd int, from, to netip.AddrPort, zone, tos int) Hop {
	head := make([]byte, unix.SizeofRtMsg)
	head[0], head[1], head[2], head[3] = unix.AF_INET, 32, 32, byte(tos) // rtm_family, _dst_len, _src_len, _tos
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
