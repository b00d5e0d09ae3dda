package sock

import (
	"errors"
	"net/netip"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"stampede/batch"
)

// refuse makes setsockopt fail for the given options.
func refuse(err error, options ...[2]int) func(level, option, value int) error {
	return func(level, option, value int) error {
		if slices.Contains(options, [2]int{level, option}) {
			return err
		}
		return nil
	}
}

func noSegment(level, option int) (int, error, bool) {
	if level == unix.IPPROTO_UDP && option == unix.UDP_SEGMENT {
		return 0, unix.ENOPROTOOPT, true
	}
	return 0, nil, false
}

// On a kernel without a feature, datagrams still arrive, and the missing
// feature is reported once.
func TestOldKernels(t *testing.T) {
	gro := [2]int{unix.IPPROTO_UDP, unix.UDP_GRO}
	for _, c := range []struct {
		what     string
		k        faulty
		gso, gro Mode
	}{
		{"gso", faulty{onGet: noSegment}, ModeFallback, ModeOn},
		{"gso", faulty{onSend: always(unix.EIO, isTrain)}, ModeFallback, ModeOn},
		{"gso", faulty{onSend: always(unix.EINVAL, isTrain)}, ModeFallback, ModeOn},
		{"gro", faulty{onSet: refuse(unix.ENOPROTOOPT, gro)}, ModeOn, ModeFallback},
		{"gro", faulty{onSet: failLater(gro)}, ModeOn, ModeFallback}, // the probe worked, the socket does not
		{"filter", faulty{onFilter: func() error { return unix.EPERM }}, ModeOn, ModeOn},
		{"so_rxq_ovfl", faulty{onSet: refuse(unix.ENOPROTOOPT, [2]int{unix.SOL_SOCKET, unix.SO_RXQ_OVFL})}, ModeOn, ModeOn},
		{"ip_multicast_all", faulty{onSet: refuse(unix.ENOPROTOOPT, [2]int{unix.IPPROTO_IP, unix.IP_MULTICAST_ALL})}, ModeOn, ModeOn},
		{"ip_mtu_discover", faulty{onSet: refuse(unix.EINVAL, [2]int{unix.IPPROTO_IP, unix.IP_MTU_DISCOVER})}, ModeOn, ModeOn},
		{"receive buffer", faulty{onSet: refuse(unix.EPERM, [2]int{unix.SOL_SOCKET, unix.SO_RCVBUFFORCE}, [2]int{unix.SOL_SOCKET, unix.SO_RCVBUF})}, ModeOn, ModeOn},
		{"probe", faulty{onPoll: nothingCame}, ModeOn, ModeOn},
	} {
		t.Run(c.what, func(t *testing.T) {
			group := groupFor()
			config := Config{Bind: home4, Group: group, DatagramBytes: 1400, BusyPoll: time.Microsecond}
			s := openOn(t, &c.k, config)
			if f := s.Info(); f.GSO.Mode != c.gso || f.GRO.Mode != c.gro {
				t.Errorf("GSO %v, GRO %v, want %v, %v", f.GSO, f.GRO, c.gso, c.gro)
			}
			told := s.Degradations()
			if find(told, c.what) == nil {
				t.Errorf("told %v, want %s", told, c.what)
			}
			c.k.onPoll = nil
			other := mustOpen(t, config)
			want := mixture()
			mustSend(t, s, batchOf(everyone, want...))
			same(t, collect(t, other, len(want)), s.Local(), want)
			mustSend(t, other, batchOf(everyone, want...))
			same(t, collect(t, s, len(want)), other.Local(), want)
			quiet(t, s)
			if d := s.Degradations(); d != nil {
				t.Errorf("told later: %v", d)
			}
		})
	}
}

// failLater makes setsockopt fail for an option from the second call on.
func failLater(o [2]int) func(level, option, value int) error {
	n := 0
	return func(level, option, value int) error {
		if o == [2]int{level, option} {
			if n++; n > 1 {
				return unix.EINVAL
			}
		}
		return nil
	}
}

// nothingCame makes poll time out, as if the loopback interface did not work.
func nothingCame([]unix.PollFd, time.Duration) (int, syscall.Errno, bool) { return 0, 0, true }

// If a feature is switched on and does not work, the error names the field and
// the cause.
func TestSwitchedOnButImpossible(t *testing.T) {
	for _, c := range []struct {
		field string
		c     Config
		k     faulty
		cause error
	}{
		{"GSO", Config{Bind: home4, GSO: On}, faulty{onGet: noSegment}, unix.ENOPROTOOPT},
		{"BusyPoll", Config{Bind: home4, BusyPoll: time.Microsecond}, faulty{onEpoll: noEpollParams, onSet: refuse(unix.EPERM, [2]int{unix.SOL_SOCKET, unix.SO_BUSY_POLL})}, unix.EPERM},
		{"GSO", Config{Bind: home4, GSO: On}, faulty{onSend: always(unix.EIO, isTrain)}, unix.EIO},
		{"GRO", Config{Bind: home4, GRO: On}, faulty{onSet: refuse(unix.ENOPROTOOPT, [2]int{unix.IPPROTO_UDP, unix.UDP_GRO})}, unix.ENOPROTOOPT},
		{"GRO", Config{Bind: home4, GRO: On}, faulty{onSet: failLater([2]int{unix.IPPROTO_UDP, unix.UDP_GRO})}, unix.EINVAL},
	} {
		s, err := tryOpenOn(&c.k, c.c)
		if err == nil {
			s.Close()
			t.Errorf("%s: opened", c.field)
		} else if !errors.Is(err, c.cause) || !strings.HasPrefix(err.Error(), "sock: Config."+c.field+":") {
			t.Errorf("%v, want Config.%s and %v", err, c.field, c.cause)
		}
	}
	s := mustOpen(t, Config{Bind: home4, GSO: On, GRO: On})
	if f := s.Info(); f.GSO.Mode != ModeOn || f.GRO.Mode != ModeOn {
		t.Errorf("GSO %v, GRO %v", f.GSO, f.GRO)
	}
}

// Open fails if the kernel refuses an option that the configuration needs.
func TestOpenFailsWithoutNeededOptions(t *testing.T) {
	for _, o := range [][2]int{
		{unix.IPPROTO_IP, unix.IP_MULTICAST_TTL}, {unix.IPPROTO_IP, unix.IP_MULTICAST_LOOP}, {unix.SOL_SOCKET, unix.SO_REUSEADDR},
	} {
		s, err := tryOpenOn(&faulty{onSet: refuse(unix.ENOPROTOOPT, o)}, Config{Bind: home4, Group: groupFor()})
		if err == nil {
			s.Close()
			t.Errorf("opened without option %v", o)
		} else if !errors.Is(err, unix.ENOPROTOOPT) || !strings.Contains(err.Error(), "setsockopt") {
			t.Errorf("%v", err)
		}
	}
}

// The probe finds out that a kernel joins or damages the datagrams of a train.
func TestDamagedTrains(t *testing.T) {
	k := &faulty{}
	var damaged bool
	k.after = func(msgs []unix.Mmsghdr) {
		if msgs[0].Hdr.Controllen > 0 && msgs[0].Len > 1400 && !damaged {
			damaged = true
			*msgs[0].Hdr.Iov.Base ^= 1
		}
	}
	s := openOn(t, k, Config{Bind: home4, DatagramBytes: 1400})
	if f := s.Info(); !damaged || f.GSO.Mode != ModeFallback || !strings.Contains(f.GSO.Cause, errDamaged.Error()) {
		t.Errorf("GSO is %v", f.GSO)
	}
}

func TestCharge(t *testing.T) {
	for _, home := range []netip.AddrPort{home4, home6} {
		f := mustOpen(t, Config{Bind: home, DatagramBytes: 1400}).Info().Charge
		if !f.Measured || f.Small < 1 || f.Datagram < 1400 || f.Train < f.TrainBytes || f.TrainBytes != 46*1400 {
			t.Errorf("%v: measured %+v", home, f)
		}
	}
	noInfo := &faulty{onMemInfo: func() error { return unix.ENOPROTOOPT }}
	s := openOn(t, noInfo, Config{Bind: home4, Group: groupFor(), DatagramBytes: 1400})
	want := Charge{Small: 768, Datagram: 2304, Train: 64400 * 110 / 100, TrainBytes: 64400}
	if f := s.Info().Charge; f != want {
		t.Errorf("by formula %+v, want %+v", f, want)
	}
	if st := s.Stats(); st.Overruns != 0 {
		t.Errorf("%d overruns", st.Overruns)
	}
	split := Charge{Small: 832, Datagram: 2304}
	if split.estimate(1400, false); split.Train != 46*2304 {
		t.Errorf("a train that arrives in pieces is charged %d, want %d", split.Train, 46*2304)
	}
}

// With the smallest buffers, the largest trains still arrive, one at a time.
func TestTinyBuffers(t *testing.T) {
	for _, w := range ways {
		c := w.config(Config{Bind: home4, DatagramBytes: 1400, ReceiveBufferBytes: 1, SendBufferBytes: 1})
		receiver, sender := mustOpen(t, c), mustOpen(t, c)
		if f := sender.Info(); f.ReceiveBufferBytes < 1 || f.ReceiveBufferBytes > 65536 || f.SendBufferBytes < 1 || f.SendBufferBytes > 65536 {
			t.Errorf("%v: buffers of %d and %d bytes", w, f.ReceiveBufferBytes, f.SendBufferBytes)
		}
		for _, want := range [][]*batch.Datagram{run(1, 1400, 0), run(1, 10, 0)} {
			mustSend(t, sender, batchOf(receiver.Local(), want...))
			same(t, collect(t, receiver, len(want)), sender.Local(), want)
		}
	}
	receiver := mustOpen(t, Config{Bind: home4, DatagramBytes: 1400, ReceiveBufferBytes: 1})
	sender := mustOpen(t, Config{Bind: home4, DatagramBytes: 1400, SendBufferBytes: 1})
	for range 10 {
		want := run(46, 1400, 0)
		mustSend(t, sender, batchOf(receiver.Local(), want...))
		same(t, collect(t, receiver, len(want)), sender.Local(), want)
	}
}

// Info contains the granted sizes. It is a degradation if one is less than the
// configured size.
func TestGrantedBuffers(t *testing.T) {
	for _, asked := range []int{0, 1 << 20} {
		k := &faulty{
			onSet: refuse(unix.EPERM, [2]int{unix.SOL_SOCKET, unix.SO_RCVBUFFORCE}, [2]int{unix.SOL_SOCKET, unix.SO_SNDBUFFORCE}),
			onGet: func(level, option int) (int, error, bool) {
				return 2 * 212992, nil, level == unix.SOL_SOCKET && (option == unix.SO_RCVBUF || option == unix.SO_SNDBUF)
			},
		}
		s := openOn(t, k, Config{Bind: home4, ReceiveBufferBytes: asked, SendBufferBytes: asked})
		if f := s.Info(); f.ReceiveBufferBytes != 2*212992 || f.SendBufferBytes != 2*212992 {
			t.Errorf("buffers of %d and %d", f.ReceiveBufferBytes, f.SendBufferBytes)
		}
		told := s.Degradations()
		for _, what := range []string{"receive buffer", "send buffer"} {
			d := find(told, what)
			if asked == 0 && d != nil {
				t.Errorf("told %v, though as much as granted was asked for", d)
			}
			if asked != 0 && (d == nil || !strings.Contains(d.Cause.Error(), "212992 bytes granted")) {
				t.Errorf("told %v", told)
			}
		}
	}
}

// If the kernel refuses the filter, Receive drops the socket's own datagrams.
func TestWithoutFilter(t *testing.T) {
	k := &faulty{onFilter: func() error { return unix.ENOMEM }}
	c := Config{Bind: home4, Group: groupFor(), DatagramBytes: 1400}
	s, other := openOn(t, k, c), mustOpen(t, c)
	mustSend(t, s, batchOf(everyone, run(5, 1000, 0)...))
	mustSend(t, other, batchOf(everyone, run(2, 100, 0)...))
	same(t, collect(t, s, 2), other.Local(), run(2, 100, 0))
	quiet(t, s)
	if st := s.Stats(); st.DroppedOwn == 0 || s.Info().Filter || st.OwnFiltered != 0 {
		t.Errorf("%d own dropped, filter %v", st.DroppedOwn, s.Info().Filter)
	}
}

// Another host may use the same port, so the filter must compare the address,
// too.
func TestFilterLooksAtAddress(t *testing.T) {
	c := Config{Bind: home4, Group: groupFor(), DatagramBytes: 1400}
	s := mustOpen(t, c)
	c.Bind = netip.AddrPortFrom(netip.MustParseAddr("127.0.0.2"), s.Local().Port())
	other := mustOpen(t, c)
	want := run(5, 1000, 0)
	mustSend(t, other, batchOf(everyone, want...))
	same(t, collect(t, s, len(want)), other.Local(), want)
	mustSend(t, s, batchOf(everyone, want...))
	same(t, collect(t, other, len(want)), s.Local(), want)
	quiet(t, s)
	quiet(t, other)
}

func TestNIC(t *testing.T) {
	answers := func(words []uint32) error {
		switch words[0] {
		case unix.ETHTOOL_GRINGPARAM:
			words[1], words[5] = 4096, 512
		case unix.ETHTOOL_GCOALESCE:
			words[1], words[2] = 40, 128
		}
		return nil
	}
	for _, c := range []struct {
		name         string
		c            Config
		ethtool      func([]uint32) error
		batch, slots int
		spin         time.Duration
	}{
		{"no answer", Config{}, func([]uint32) error { return unix.EOPNOTSUPP }, 64, 64, 50 * time.Microsecond},
		{"no answer, no GRO", Config{GRO: Off}, func([]uint32) error { return unix.EOPNOTSUPP }, 64, 256, 50 * time.Microsecond},
		{"answer", Config{}, answers, 128, 128, 80 * time.Microsecond},
		{"answer, no GRO", Config{GRO: Off}, answers, 128, 512, 80 * time.Microsecond},
		{"override", Config{Batch: 7, RingSlots: 9}, answers, 7, 9, 80 * time.Microsecond},
		{"override of slots", Config{RingSlots: 5}, answers, 5, 5, 80 * time.Microsecond},
		{"override of the batch", Config{Batch: 300}, answers, 300, 300, 80 * time.Microsecond},
		{"small arena", Config{Arena: newArena(t, 40)}, answers, 10, 10, 80 * time.Microsecond},
		{"tiny arena", Config{Arena: newArena(t, 1)}, answers, 1, 1, 80 * time.Microsecond},
	} {
		c.c.Bind, c.c.DatagramBytes = home4, 1400
		f := openOn(t, &faulty{onEthtool: c.ethtool}, c.c).Info()
		if f.Batch != c.batch || f.RingSlots != c.slots || f.Spin != c.spin {
			t.Errorf("%s: batch %d, slots %d, spin %v, want %d, %d, %v", c.name, f.Batch, f.RingSlots, f.Spin, c.batch, c.slots, c.spin)
		}
	}
}

// Linux before 5.16 refuses trains that are longer than 64 datagrams with their headers.
func TestTrainsOnOldKernels(t *testing.T) {
	k := &faulty{onSend: always(unix.EINVAL, func(m *unix.Mmsghdr) bool {
		if !isTrain(m) {
			return false
		}
		bytes := 28
		for _, v := range unsafe.Slice(m.Hdr.Iov, m.Hdr.Iovlen) {
			bytes += int(v.Len)
		}
		return bytes > 64*int((*segmentControl)(unsafe.Pointer(m.Hdr.Control)).segmentBytes)
	})}
	s := openOn(t, k, Config{Bind: home4, DatagramBytes: 1000})
	checkGSO(t, s, ModeOn)
	sent := run(200, 1000, 0)
	mustSend(t, s, batchOf(s.Local(), sent...))
	same(t, collect(t, s, len(sent)), s.Local(), sent)
	checkGSO(t, s, ModeOn)
}

// The largest buffer that a configuration can ask for is granted.
func TestLargestBuffers(t *testing.T) {
	asked := 0
	k := &faulty{onSet: func(_, option, value int) error {
		if option == unix.SO_RCVBUFFORCE || option == unix.SO_SNDBUFFORCE {
			asked = value
		}
		return nil
	}, onGet: func(_, option int) (int, error, bool) {
		return 2 * min(asked, 1<<30-1), nil, option == unix.SO_RCVBUF || option == unix.SO_SNDBUF // sock_setsockopt, __sock_set_rcvbuf
	}}
	s := openOn(t, k, Config{Bind: home4, ReceiveBufferBytes: maxBufferBytes, SendBufferBytes: maxBufferBytes})
	if list := s.Degradations(); len(list) > 0 {
		t.Errorf("%v", list)
	}
}

func TestDamagesUniformTrains(t *testing.T) {
	for release, want := range map[string]bool{
		"6.18.44-generic": false, "6.99": false, "7.0.0": true, "7.0.12-14-generic": true, "7.0": true, "7.0-rc1": true,
		"7.1.0": true, "7.1.4": true, "7.1.4-arch1": true, "7.1.5": false, "7.1.15": false, "7.2.0": false, "8.0.1": false,
		"17.0.1": false, "": false, "strange": false,
	} {
		if damagesUniformTrains(release) != want {
			t.Errorf("%q: %v, want %v", release, !want, want)
		}
	}
	for _, c := range []struct {
		version      string
		driver       string
		runt, gso    Switch
		runts, split bool
	}{
		{"7.0.3", "mlx5_core", Auto, Auto, true, false},
		{"7.0.3", "mlx5_core", Off, Auto, false, false},
		{"7.0.3", "mlx5_core", Auto, Off, false, false},
		{"7.0.3", "bnxt_en", Auto, Auto, false, true},
		{"7.0.3", "bnxt_en", Auto, Off, false, false},
		{"7.0.3", "bnxt_en", Off, Auto, false, false}, // the user knows that the kernel is repaired
		{"7.0.3", "bnxt_en", On, Auto, true, false},
		{"6.1.0", "mlx5_core", On, Auto, true, false},
		{"6.1.0", "bnxt_en", Auto, Auto, false, false},
	} {
		k := &faulty{version: c.version, onDrivers: []string{"bonding", c.driver}}
		f := openOn(t, k, Config{Bind: home4, Runt: c.runt, GSO: c.gso}).Info()
		if f.Runt != c.runts || f.SplitEqual != c.split || f.Kernel != c.version {
			t.Errorf("%s, %s, runt %v, GSO %v: runts %v, split %v", f.Kernel, c.driver, c.runt, c.gso, f.Runt, f.SplitEqual)
		}
	}
}

// Multicast datagrams on the loopback interface do not leave the host.
func TestLoopbackStaysOnHost(t *testing.T) {
	for _, ttl := range []int{0, 5} {
		s := mustOpen(t, Config{Bind: home4, Group: groupFor(), TTL: ttl})
		fd := s.impl.(*nativeSocket).unicast
		if n, err := unix.GetsockoptInt(fd, unix.IPPROTO_IP, unix.IP_MULTICAST_TTL); n != 0 || err != nil {
			t.Errorf("IP_MULTICAST_TTL %d, %v", n, err)
		}
		a, err := unix.GetsockoptInet4Addr(fd, unix.IPPROTO_IP, unix.IP_MULTICAST_IF)
		if err != nil || a != home4.Addr().As4() {
			t.Errorf("IP_MULTICAST_IF %v, %v", a, err)
		}
	}
}

// Datagrams are never fragmented.
func TestDontFragment(t *testing.T) {
	s := mustOpen(t, Config{Bind: home4, Group: groupFor()})
	m := s.impl.(*nativeSocket)
	for _, fd := range []int{m.unicast, m.group} {
		if n, err := unix.GetsockoptInt(fd, unix.IPPROTO_IP, unix.IP_MTU_DISCOVER); n != unix.IP_PMTUDISC_PROBE || err != nil {
			t.Errorf("IP_MTU_DISCOVER %d, %v", n, err)
		}
	}
}

// If a path has a smaller MTU than the interface, datagrams are shorter, unless
// the configuration contains their size.
func TestPathMTU(t *testing.T) {
	k := &faulty{onGet: func(level, option int) (int, error, bool) {
		return 1280, nil, level == unix.IPPROTO_IP && option == unix.IP_MTU
	}}
	c := Config{Bind: home4, Peers: []netip.AddrPort{netip.MustParseAddrPort("127.0.0.1:9")}}
	s := openOn(t, k, c)
	if n := s.Info().DatagramBytes; n != 1280-28 {
		t.Errorf("datagrams of %d bytes, want %d", n, 1280-28)
	}
	c.DatagramBytes = 1400
	s = openOn(t, k, c)
	if n := s.Info().DatagramBytes; n != 1400 {
		t.Errorf("datagrams of %d bytes, want 1400", n)
	}
}

func TestAddresses(t *testing.T) {
	var z zones
	for _, c := range []struct{ to, back string }{
		{"127.0.0.1:80", "127.0.0.1:80"},
		{"[::ffff:10.1.2.3]:65535", "10.1.2.3:65535"},
		{"[2001:db8::1]:256", "[2001:db8::1]:256"},
		{"[fe80::1%lo]:1", "[fe80::1%lo]:1"},
		{"[fe80::1%4000000000]:1", "[fe80::1%4000000000]:1"},
		{"[2001:db8::1%lo]:1", "[2001:db8::1]:1"}, // only link-local addresses have zones
		{"[ff02::1%lo]:1", "[ff02::1]:1"},
	} {
		to := netip.MustParseAddrPort(c.to)
		var a address
		if !a.set(to, to.Addr().Unmap().Is6(), &z) {
			t.Errorf("%s: not set", c.to)
		} else if back := a.get(&z).String(); back != c.back {
			t.Errorf("%s came back as %s, want %s", c.to, back, c.back)
		}
		if a.set(to, !to.Addr().Unmap().Is6(), &z) {
			t.Errorf("%s fits both families", c.to)
		}
	}
	if a := new(address); a.get(&z).IsValid() || a.set(netip.AddrPort{}, false, &z) {
		t.Error("no address is an address")
	}
	mapped := address{raw: unix.RawSockaddrInet6{Family: unix.AF_INET6, Addr: netip.MustParseAddr("::ffff:1.2.3.4").As16()}}
	if got := mapped.get(&z).Addr(); got != netip.MustParseAddr("1.2.3.4") {
		t.Errorf("a mapped address came out as %v", got)
	}
	for i := range uint32(1000) {
		z.name(1<<20 + i)
	}
	if len(z.known) > maxZones {
		t.Errorf("%d zones remembered", len(z.known))
	}
}
