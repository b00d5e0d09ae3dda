package crashnotice

import (
	"bytes"
	"net"
	"net/netip"
	"testing"
	"testing/synctest"

	"golang.org/x/sys/unix"

	"stampede/internal/testkit/testenv"
)

func TestSendingTheNoticeAllocatesNothing(t *testing.T) {
	testenv.Real(t)
	n := Notice{Datagram: []byte("notice")}
	var conns []*net.UDPConn
	var sockets []int
	for _, host := range []string{"127.0.0.1:0", "[::1]:0"} {
		conn, err := net.ListenUDP("udp", net.UDPAddrFromAddrPort(netip.MustParseAddrPort(host)))
		testenv.Must(t, err)
		defer conn.Close()
		f, err := conn.File()
		testenv.Must(t, err)
		defer f.Close()
		conns = append(conns, conn)
		sockets = append(sockets, int(f.Fd()))
		n.Links = append(n.Links, Link{To: []netip.AddrPort{conn.LocalAddr().(*net.UDPAddr).AddrPort()}})
	}
	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_CLOEXEC, 0)
	testenv.Must(t, err)
	defer unix.Close(pair[0])
	defer unix.Close(pair[1])
	const runs = 8
	for range 1 + runs {
		testenv.Must(t, unix.Sendmsg(pair[0], n.encode(), unix.UnixRights(sockets...), nil, 0))
	}

	s := newSender()
	if allocations := testing.AllocsPerRun(runs, func() { err = s.sendNotice(pair[1]) }); allocations > 0 || err != nil {
		t.Fatalf("%v allocations, and the error %v", allocations, err)
	}
	for _, conn := range conns {
		b := make([]byte, 100)
		if size, err := conn.Read(b); !bytes.Equal(b[:size], n.Datagram) {
			t.Errorf("%v has received %q (%v)", conn.LocalAddr(), b[:size], err)
		}
	}
}

func TestWaitGivesUpOnAChildThatCannotEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // which fails if Wait blocks for ever
		c := &Child{ended: make(chan struct{})}
		c.Wait()
	})
}

// FuzzMessage reads any bytes as a message. What it has read must survive encoding.
func FuzzMessage(f *testing.F) {
	to := []netip.AddrPort{netip.MustParseAddrPort("239.1.2.3:5500"), netip.MustParseAddrPort("[fe80::1]:5501")}
	f.Add(Notice{Datagram: []byte("notice"), Links: []Link{{Interface: 2, TTL: 3, To: to}, {}}}.encode())
	decode := func(message decoder) Notice {
		n := Notice{Datagram: message.bytes()}
		for len(message) > 0 {
			k, destinations := message.link()
			for len(destinations) > 0 {
				k.To = append(k.To, destinations.destination())
			}
			n.Links = append(n.Links, k)
		}
		return n
	}
	f.Fuzz(func(t *testing.T, message []byte) {
		encoded := decode(message).encode()
		if again := decode(encoded).encode(); !bytes.Equal(again, encoded) {
			t.Errorf("%x comes back as %x", encoded, again)
		}
	})
}
