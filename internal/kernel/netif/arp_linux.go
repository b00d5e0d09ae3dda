package netif

import (
	"encoding/binary"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"sync/atomic"

	"golang.org/x/sys/unix"
)

// By default Linux answers ARP for all its addresses on each card. If two cards are in one switch, a peer may
// thus learn one card's Ethernet address for both links, and one pulled cable ends both. An announcement
// (RFC 5227, section 2.3) from the right card corrects the peer's table.

// ARPGuard announces the addresses of links when it starts, and whenever the wrong card is asked for one.
type ARPGuard struct {
	links []Link
	file  *os.File // packet socket for ARP on all interfaces
	seen  atomic.Pointer[string]
}

// card is an Ethernet interface, with the address of a link.
type card struct {
	*net.Interface
	own netip.Addr
}

// cardsOf returns the cards of the IPv4 links that are reached through the interface that has their address. If two
// cards are in one subnet, the host sends by one of them, but receives by both unless rp_filter is strict.
func cardsOf(links []Link) (cards []card) {
	for _, k := range links {
		ifi, err := ByName(k.Device)
		if err != nil || !k.Local.Is4() || len(ifi.HardwareAddr) != 6 {
			continue
		}
		sends := Route(k.Local, k.Local.Next()).Interface == ifi.Index || Route(k.Local, k.Local.Prev()).Interface == ifi.Index
		if sends || k.hasNetwork(ifi) && Setting(ifi.Name, "rp_filter") != "1" {
			cards = append(cards, card{ifi, k.Local})
		}
	}
	return cards
}

// SharesARP reports whether the card of one link answers ARP for the address of a link on another card.
func SharesARP(links []Link) bool {
	cards := cardsOf(links)
	return slices.ContainsFunc(cards, func(c card) bool {
		return slices.ContainsFunc(cards, func(other card) bool { return other.Index != c.Index }) &&
			Setting(c.Name, "arp_ignore") == "0" && Setting(c.Name, "arp_filter") == "0"
	})
}

// Setting returns the sysctl of IPv4 with a name that is in effect at an interface, if the larger of its own
// value and that for all interfaces counts.
func Setting(device, name string) (value string) {
	for _, folder := range []string{"all", device} {
		text, _ := os.ReadFile("/proc/sys/net/ipv4/conf/" + folder + "/" + name)
		value = max(value, strings.TrimSpace(string(text)))
	}
	return value
}

// arpProtocol is ETH_P_ARP in network byte order.
var arpProtocol = binary.NativeEndian.Uint16([]byte{0x08, 0x06})

// arpRequest begins an ARP request for an IPv4 address on Ethernet (RFC 826). The Ethernet and IP addresses of
// the sender and of the target follow.
const (
	arpRequest = "\x00\x01\x08\x00\x06\x04\x00\x01"
	arpBytes   = len(arpRequest) + 2*(6+4)
)

// GuardARP starts a guard for links. It needs CAP_NET_RAW.
func GuardARP(links []Link) (*ARPGuard, error) {
	fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, int(arpProtocol))
	if err != nil {
		return nil, os.NewSyscallError("socket AF_PACKET", err)
	}
	g := &ARPGuard{links: links, file: os.NewFile(uintptr(fd), "arp")}
	for _, c := range cardsOf(links) {
		c.announce(fd, [8]byte{0xff, 0xff, 0xff, 0xff, 0xff, 0xff})
	}
	conn, _ := g.file.SyscallConn()      // fails only for a nil file
	go conn.Read(func(fd uintptr) bool { // until Close
		var b [arpBytes]byte
		for {
			n, from, err := unix.Recvfrom(int(fd), b[:], 0)
			if err != nil {
				return false
			}
			if from, ok := from.(*unix.SockaddrLinklayer); ok && n == len(b) && string(b[:len(arpRequest)]) == arpRequest {
				g.correct(int(fd), from, netip.AddrFrom4([4]byte(b[14:])), netip.AddrFrom4([4]byte(b[24:])))
			}
		}
	})
	return g, nil
}

// correct follows the kernel's answer to a request with an announcement, if the wrong card has got the request.
func (g *ARPGuard) correct(fd int, from *unix.SockaddrLinklayer, sender, target netip.Addr) {
	if !slices.ContainsFunc(g.links, func(k Link) bool { return k.Local == target }) {
		return
	}
	cards := cardsOf(g.links) // an interface may have been made again, or have got another Ethernet address
	asked := slices.IndexFunc(cards, func(c card) bool { return c.Index == from.Ifindex })
	right := slices.IndexFunc(cards, func(c card) bool { return c.own == target })
	if asked < 0 || right < 0 || cards[right].Index == from.Ifindex || from.Pkttype == unix.PACKET_OTHERHOST {
		return
	}
	if sender != target { // otherwise it is an announcement, which nobody answers
		cards[right].announce(fd, from.Addr)
	}
	if g.seen.Load() == nil {
		g.seen.Store(new(fmt.Sprintf("%s answers ARP for %v of %s", cards[asked].Name, target, cards[right].Name)))
	}
}

// announce tells the host with an Ethernet address that c has the address of its link. It may be lost.
func (c card) announce(fd int, to [8]byte) {
	own := c.own.AsSlice()
	b := slices.Concat([]byte(arpRequest), c.HardwareAddr, own, make([]byte, 6), own)
	unix.Sendto(fd, b, 0, &unix.SockaddrLinklayer{Protocol: arpProtocol, Ifindex: c.Index, Halen: 6, Addr: to})
}

// Seen describes the first request that has come to the wrong card. It is "" if none has, or if g is nil.
func (g *ARPGuard) Seen() string {
	if g == nil || g.seen.Load() == nil {
		return ""
	}
	return *g.seen.Load()
}

// Close ends the guard, which may be nil.
func (g *ARPGuard) Close() {
	if g != nil {
		g.file.Close()
	}
}
