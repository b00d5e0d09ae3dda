package sock

import (
	"encoding/binary"
	"net/netip"
	"testing"

	"golang.org/x/sys/unix"

	"stampede/batch"
	"stampede/internal/kernel/udpstat"
)

// sendDamaged sends datagrams with a wrong checksum from this host to an address of it.
func sendDamaged(t *testing.T, to netip.AddrPort, count int) {
	t.Helper()
	family := unix.AF_INET
	if to.Addr().Is6() {
		family = unix.AF_INET6
	}
	fd, err := unix.Socket(family, unix.SOCK_RAW|unix.SOCK_CLOEXEC, unix.IPPROTO_UDP)
	must(t, err)
	defer unix.Close(fd)
	b := make([]byte, 100)
	for i, v := range []uint16{9, to.Port(), uint16(len(b)), 0x1234} {
		binary.BigEndian.PutUint16(b[2*i:], v)
	}
	var z zones
	for range count {
		must(t, unix.Sendto(fd, b, 0, sockaddr(netip.AddrPortFrom(to.Addr(), 0), to.Addr().Is6(), &z)))
	}
}

// A datagram with a wrong checksum is no overrun, and a datagram that does not fit into the buffer is not damaged.
func TestDamagedDatagramsAreNoOverruns(t *testing.T) {
	l := newLab(t, 1)
	h := &l.Hosts[0]
	const damaged, sent = 20, 200
	for _, ip := range []netip.Addr{h.IPv4, h.IPv6} {
		for _, gro := range []Switch{Off, Auto} {
			c := Config{Bind: netip.AddrPortFrom(ip, 0), DatagramBytes: 1400, ReceiveBufferBytes: 20000, GRO: gro}
			receiver := openAt(t, h, c)
			c.ReceiveBufferBytes = 0
			sender := openAt(t, h, c)
			dst := make([]batch.Received, 64)
			one := func() {
				t.Helper()
				mustSend(t, sender, batchOf(receiver.Local(), run(1, 1000, 0)...))
				collect(t, receiver, 1)
			}
			must(t, h.Enter(func() { sendDamaged(t, receiver.Local(), damaged) }))
			one()
			if n, st := receiver.Overruns(), receiver.Stats(); n != 0 || st.Overruns != 0 || st.DroppedDamaged != damaged {
				t.Errorf("%v: %d damaged datagrams: %d, %d overruns and %d damaged", ip, damaged, n, st.Overruns, st.DroppedDamaged)
			}
			for range sent {
				mustSend(t, sender, batchOf(receiver.Local(), run(1, 1000, 0)...))
			}
			received := uint64(0)
			for n := -1; n != 0; received += uint64(n) {
				var err error
				if n, err = receiver.Receive(dst); err != nil {
					t.Fatal(err)
				}
			}
			one()
			if st := receiver.Stats(); st.Overruns == 0 || received+st.Overruns != sent || st.DroppedDamaged != damaged {
				t.Errorf("%v: %d received of %d, %d overruns, %d damaged", ip, received, sent, st.Overruns, st.DroppedDamaged)
			}
		}
	}
}

func TestDivideDrops(t *testing.T) {
	var d drops
	for _, c := range []struct {
		lost              uint64
		now               udpstat.Counters
		overruns, damaged uint64
	}{
		{5, udpstat.Counters{BufferErrors: 5}, 5, 0},
		{8, udpstat.Counters{BufferErrors: 5, ChecksumErrors: 3}, 5, 3},
		{12, udpstat.Counters{BufferErrors: 1000, ChecksumErrors: 1000}, 9, 3}, // other sockets have errors, too
		{15, udpstat.Counters{BufferErrors: 1001, ChecksumErrors: 1001}, 10, 4},
		{15, udpstat.Counters{BufferErrors: 1002, ChecksumErrors: 1001}, 11, 4}, // the kernel counted it a little later
	} {
		if d.classify(c.lost, c.now); d.settled {
			t.Errorf("%+v: settled", c)
		}
		if d.overruns != c.overruns || d.damaged != c.damaged {
			t.Errorf("%+v: %+v", c, d)
		}
	}
	if d.classify(16, d.last); d.settled { // the counters may be a little late
		t.Error("settled at once")
	}
	if d.classify(16, d.last); !d.settled || d.undecided(16) != 1 {
		t.Errorf("nothing was found twice: %+v", d)
	}
}

func TestFilteredPacketsDoNotBecomeOverrunsLater(t *testing.T) {
	var d drops
	for _, lost := range []uint64{100, 200, 200} { // the filter drops these, and no buffer is full
		d.classify(lost, udpstat.Counters{})
	}
	d.classify(203, udpstat.Counters{BufferErrors: 1000}) // the buffers of this socket and of others overflow
	if d.overruns != 3 {
		t.Errorf("%d overruns, want 3", d.overruns)
	}
}

// Without the counters of the kernel, each drop is an overrun.
func TestDropsWithoutCounters(t *testing.T) {
	l := newLab(t, 1)
	k := &faulty{onCounters: func() error { return unix.ENOENT }}
	var s *Socket
	if err := l.Hosts[0].Enter(func() {
		s = openOn(t, k, Config{Bind: home4})
		sendDamaged(t, s.Local(), 3)
	}); err != nil {
		t.Fatal(err)
	}
	if n, err := s.Receive(make([]batch.Received, 1)); n != 0 || err != nil { // the kernel looks at the checksums now
		t.Fatal(n, err)
	}
	if st := s.Stats(); st.Overruns != 3 || st.DroppedDamaged != 0 {
		t.Errorf("%d overruns, %d damaged", st.Overruns, st.DroppedDamaged)
	}
}
