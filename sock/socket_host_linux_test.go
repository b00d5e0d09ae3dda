package sock

import (
	"errors"
	"fmt"
	"math"
	"net/netip"
	"os/exec"
	"runtime"
	"strings"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"

	"stampede/internal/lab"
	"stampede/internal/testkit/testenv"
)

// Whoever reads a table of the kernel allocates memory for it, which is easier to compare than time.
func TestCheckOfLinksDoesNotGrowWithTheHost(t *testing.T) {
	h := &newLab(t, 1).Hosts[0]
	mustIP(t, h, "address add 10.7.0.1/24 dev eth0\naddress add fd07::1/64 dev eth0 nodad")
	cost := func(present, missing string) (least uint64) {
		least = math.MaxUint64
		must(t, h.Enter(func() {
			s, err := Open(Config{Bind: netip.MustParseAddrPort(present), Links: []Link{{Bind: netip.MustParseAddrPort(missing)}}})
			if err != nil {
				t.Error(err)
				return
			}
			defer s.Close()
			for range 5 {
				var before, after runtime.MemStats
				runtime.ReadMemStats(&before)
				s.CheckLinks()
				runtime.ReadMemStats(&after)
				least = min(least, after.TotalAlloc-before.TotalAlloc)
			}
		}))
		return least
	}
	both := func() uint64 { return cost("10.7.0.1:0", "10.8.0.1:0") + cost("[fd07::1]:0", "[fd08::1]:0") }
	awaitCarrier(t, h, "eth0")
	few := both()
	var commands strings.Builder
	for i := range 50 {
		fmt.Fprintf(&commands, "link add a%d type veth peer name b%[1]d\n"+
			"address add 10.9.%[1]d.1/24 dev a%[1]d\naddress add fd09:%[1]d::1/64 dev a%[1]d\n", i)
	}
	add := exec.Command("ip", "-n", h.Namespace, "-batch", "-")
	add.Stdin = strings.NewReader(commands.String())
	must(t, add.Run())
	if many := both(); many > few+4096 {
		t.Errorf("the checks allocate %d bytes, and %d with 100 more interfaces", few, many)
	}
}

// withFailingCall calls f on a thread on which a system call fails with errno.
func withFailingCall(t *testing.T, call uint32, errno unix.Errno, f func()) {
	t.Helper()
	filter := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS}, // the number of the call
		{Code: unix.BPF_JMP | unix.BPF_JEQ, K: call, Jf: 1},
		{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ERRNO | uint32(errno)},
		{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ALLOW},
	}
	program := &unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	done := make(chan unix.Errno)
	go func() {
		runtime.LockOSThread() // the thread and its filter end with the goroutine
		unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0)
		_, _, errno := unix.Syscall(unix.SYS_PRCTL, unix.PR_SET_SECCOMP, unix.SECCOMP_MODE_FILTER, uintptr(unsafe.Pointer(program)))
		if errno == 0 {
			f()
		}
		done <- errno
	}()
	if errno := <-done; errno != 0 {
		testenv.Skip(t, "needs seccomp: "+errno.Error())
	}
}

func TestOpenNamesARefusedSystemCall(t *testing.T) {
	for name, call := range map[string]uint32{"sendmmsg": unix.SYS_SENDMMSG, "recvmmsg": unix.SYS_RECVMMSG} {
		withFailingCall(t, call, unix.EPERM, func() {
			if _, err := Open(Config{Bind: home4}); !errors.Is(err, unix.EPERM) || !strings.Contains(err.Error(), name) {
				t.Errorf("without %s: %v", name, err)
			}
		})
	}
}

func TestLackOfDescriptorsChangesNothing(t *testing.T) {
	one, two := mustOpen(t, Config{Bind: home4}), mustOpen(t, twoHomes())
	var z zones
	linkLocal := netip.MustParseAddr("fe80::1%lo")
	withFailingCall(t, unix.SYS_SOCKET, unix.EMFILE, func() {
		if err := one.CheckHost(); err != nil || one.host().addressLost.Load() {
			t.Errorf("the address counts as lost: %v", err)
		}
		two.CheckLinks()
		z.index(linkLocal)
		z.name(1)
	})
	wantTrouble(t, two, 0, true, "")
	wantTrouble(t, two, 1, true, "")
	if z.index(linkLocal) != 1 || z.name(1) != "lo" {
		t.Errorf("the zones are %v", z.known)
	}
}

// No check runs while the card is away.
func TestCardThatReturnsWithItsIndexIsRejoined(t *testing.T) {
	t.Parallel()
	l := newLab(t, 2)
	h, away := &l.Hosts[0], &newLab(t, 1).Hosts[0]
	mustIP(t, away, "link del eth0")
	var pairs [][2]*Socket
	for _, c := range []Config{
		{Group: groupFor()}, {Group: netip.MustParseAddrPort("[ff05::7]:7400")}, {Group: groupFor(), Kind: Raw}, {Kind: Ring},
	} {
		c.Interface = lab.Interface
		pairs = append(pairs, [2]*Socket{openAt(t, h, c), openAt(t, &l.Hosts[1], c)})
	}
	mustIP(t, h, "link set eth0 netns "+away.Namespace)
	mustIP(t, away, "link set eth0 netns "+h.Namespace)
	mustIP(t, h, fmt.Sprintf("addr add %v/24 dev eth0\naddr add %v/64 dev eth0 nodad\nlink set eth0 up", h.IPv4, h.IPv6))
	awaitCarrier(t, h, "eth0")
	for _, pair := range pairs {
		s, other := pair[0], pair[1]
		must(t, h.Enter(func() {
			if err := s.CheckHost(); !errors.Is(err, ErrRejoin) || !strings.Contains(err.Error(), "has returned") {
				t.Errorf("%v socket at %v: %v", s.Info().Kind, s.Local(), err)
			}
			must(t, s.Rejoin())
			must(t, s.CheckHost())
		}))
		other.SetPeers([]netip.AddrPort{s.Local()})
		pass(t, other, 0, everyone, s, "back")
	}
}

func TestRawFollowsTheEthernetAddress(t *testing.T) {
	t.Parallel()
	l, s, _, made := fastPair(t, Raw, sound)
	s.route = new(route)
	mustIP(t, &l.Hosts[0], "link set eth0 address 02:00:00:00:00:77")
	must(t, l.Hosts[0].Enter(func() { s.CheckHost() }))
	out := batchOf(everyone, run(1, 10, 0)...)
	out.NoLoopback = true
	mustSend(t, s, out)
	head := s.impl.(*nativeSocket).sender.packet.heads[0]
	if !made.sentFrames() || !strings.Contains(string(head[:]), "\x02\x00\x00\x00\x00\x77") {
		t.Errorf("the frame begins with %x", head)
	}
}
