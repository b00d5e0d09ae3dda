package sock

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"slices"
	"syscall"
	"testing"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"stampede/batch"
	"stampede/internal/kernel/packet"
	"stampede/internal/testkit/testenv"
)

// Whatever the batch is and the kernel answers, each datagram leaves once, whole, in order and for its own
// destination, or is counted as dropped. The subtests are named after their seeds.
func TestEachDatagramLeavesOnceOrIsCounted(t *testing.T) {
	seeds := 300
	if os.Getenv(testenv.LongTests) != "" {
		seeds = 3000
	}
	memory := make([]byte, 1<<20)
	rand.NewChaCha8([32]byte{}).Read(memory)
	for i := range memory {
		memory[i] |= 1 // No datagram looks like a runt.
	}
	for seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			w := newSendWorld(t, rand.New(rand.NewPCG(uint64(seed), 0)), memory)
			for i := 0; i < 3 && w.kernel.fatal == 0; i++ {
				w.sendAndCheck()
			}
		})
	}
}

// The descriptors of modelKernel. They are not valid, so nothing reaches a real socket.
const modelUDP, modelFrames = -2, -3

var (
	modelGroup = netip.MustParseAddrPort("239.255.77.1:1")
	otherGroup = netip.MustParseAddrPort("239.255.77.2:1")
	modelSelf  = netip.MustParseAddrPort(homeHost + ":1") // It gets what is looped back of modelGroup.
	modelPeers = []netip.AddrPort{netip.MustParseAddrPort(homeHost + ":2"), netip.MustParseAddrPort(homeHost + ":3")}
	wrongIP    = netip.MustParseAddrPort("[::1]:1")

	trainErrors = []syscall.Errno{unix.EIO, unix.EINVAL, unix.EMSGSIZE, unix.ENOPROTOOPT, unix.EOPNOTSUPP}
	fatalErrors = []syscall.Errno{unix.EBADF, unix.ENOTSOCK, unix.EFAULT, unix.ENOSYS}
	lossyErrors = append([]syscall.Errno{
		0, unix.EAGAIN, unix.ENOBUFS, unix.ENOMEM, unix.ECONNREFUSED, unix.EHOSTUNREACH, unix.ENETUNREACH, unix.ENETDOWN, unix.EPERM,
	}, trainErrors...)
)

func oneOf[T any](r *rand.Rand, values ...T) T { return values[r.IntN(len(values))] }

// streams has the datagrams for each destination, in order.
type streams map[netip.AddrPort][][]byte

// modelKernel answers sends at random, and records what it accepts.
type modelKernel struct {
	system
	t    *testing.T
	rand *rand.Rand

	// The probabilities of faults for each packet. Only the last two entitle the sender to lose a datagram.
	interrupts, refusesTrain, refusesFrame, loses, breaks float64

	ttl      int
	loopback bool
	fatal    syscall.Errno // the error that must end Send, once it was returned
	sent     streams
}

func (k *modelKernel) setsockopt(_, _, option, value int) error {
	switch option {
	case unix.IP_MULTICAST_TTL:
		k.ttl = value
	case unix.IP_MULTICAST_LOOP:
		k.loopback = value != 0
	}
	return nil
}

func (k *modelKernel) poll([]unix.PollFd, time.Duration) (int, syscall.Errno) {
	return k.rand.IntN(2), oneOf(k.rand, 0, 0, unix.EINTR)
}

func (k *modelKernel) sendmmsg(fd int, msgs []unix.Mmsghdr) (int, syscall.Errno) {
	for i := range msgs {
		to, datagrams := k.decode(fd, &msgs[i].Hdr)
		staysHere := fd == modelUDP && to.Addr().IsMulticast() && k.ttl == 0
		if errno, fails := k.drawFault(fd, len(datagrams) > 1, staysHere); fails {
			if i > 0 { // Linux forgets the error if it has sent something.
				return i, 0
			}
			if slices.Contains(fatalErrors, errno) {
				k.fatal = errno
			}
			return 0, errno
		}
		datagrams = slices.DeleteFunc(datagrams, batch.IsRunt)
		if !staysHere {
			k.sent[to] = append(k.sent[to], datagrams...)
		}
		if fd == modelUDP && to == modelGroup && k.loopback {
			k.sent[modelSelf] = append(k.sent[modelSelf], datagrams...)
		}
	}
	return len(msgs), 0
}

func (k *modelKernel) drawFault(fd int, isTrain, staysHere bool) (errno syscall.Errno, fails bool) {
	switch r := k.rand; {
	case r.Float64() < k.interrupts:
		return unix.EINTR, true
	case isTrain && r.Float64() < k.refusesTrain:
		return oneOf(r, trainErrors...), true
	case fd == modelFrames && r.Float64() < k.refusesFrame:
		return unix.ENXIO, true
	case !staysHere && r.Float64() < k.loses: // The counters do not tell a lost copy for this host from a lost datagram.
		return oneOf(r, lossyErrors...), true
	case r.Float64() < k.breaks:
		return oneOf(r, fatalErrors...), true
	}
	return 0, false
}

// decode reads a packet as Linux does, and checks Linux's limits.
func (k *modelKernel) decode(fd int, h *unix.Msghdr) (to netip.AddrPort, datagrams [][]byte) {
	var p batch.Received
	for _, iov := range unsafe.Slice(h.Iov, h.Iovlen) {
		p.Bytes = append(p.Bytes, unsafe.Slice(iov.Base, iov.Len)...)
	}
	if fd == modelFrames {
		const atSegmentBytes, atAddress, atPort, atLength = 4, 40, 46, 48 // offsets in a packet.Head
		head := p.Bytes[:packet.HeadBytes]
		to = netip.AddrPortFrom(netip.AddrFrom4([4]byte(head[atAddress:])), binary.BigEndian.Uint16(head[atPort:]))
		p.SegmentBytes = int(binary.NativeEndian.Uint16(head[atSegmentBytes:]))
		p.Bytes = p.Bytes[len(head):]
		if n := int(binary.BigEndian.Uint16(head[atLength:])) - 8; n != len(p.Bytes) {
			k.t.Fatalf("the head of a frame of %d bytes says %d", len(p.Bytes), n)
		}
	} else {
		to = (*address)(unsafe.Pointer(h.Name)).get(new(zones))
		if h.Controllen > 0 {
			p.SegmentBytes = int((*segmentControl)(unsafe.Pointer(h.Control)).segmentBytes)
		}
	}
	datagrams = slices.Collect(p.Datagrams())
	if h.Iovlen > batch.MaxParts || len(datagrams) > batch.SafeSegments || len(p.Bytes) > batch.MaxTrainBytes {
		k.t.Fatalf("a packet has %d parts, %d datagrams and %d bytes", h.Iovlen, len(datagrams), len(p.Bytes))
	}
	return to, datagrams
}

// sendWorld is a sender with random settings on a modelKernel.
type sendWorld struct {
	t      *testing.T
	rand   *rand.Rand
	memory []byte // All parts of datagrams are slices of it.
	kernel *modelKernel
	sender *sender
}

func newSendWorld(t *testing.T, r *rand.Rand, memory []byte) *sendWorld {
	k := &modelKernel{
		t: t, rand: r, ttl: 1, loopback: true,
		interrupts: oneOf(r, 0, 0.3), refusesTrain: oneOf(r, 0, 0.3, 1), refusesFrame: oneOf(r, 0, 0.2),
		loses: oneOf(r, 0, 0, 0.1, 0.7), breaks: oneOf(r, 0, 0, 0, 0.03),
	}
	b := &base{kernel: k, status: new(status), plan: &plan{
		Group: oneOf(r, everyone, modelGroup),
		ifi:   &net.Interface{MTU: 1500, HardwareAddr: make([]byte, 6)},
	}}
	info := Info{Local: modelSelf, TTL: k.ttl, GSO: State{Mode: ModeOn}, MaxSegments: batch.SafeSegments, MaxTrainBytes: batch.MaxTrainBytes}
	switch r.IntN(6) {
	case 0:
		info.GSO.Mode = ModeOff
	case 1:
		info.SplitEqual = true
	case 2, 3:
		info.Runt = true
		info.MaxSegments--
		info.MaxTrainBytes -= batch.RuntBytes
	}
	b.status.info = info
	s := newSender(b, modelUDP)
	t.Cleanup(s.udp.close)
	if !b.plan.multicast() {
		s.udp.setPeers(modelPeers[:r.IntN(len(modelPeers)+1)])
	} else if r.IntN(3) > 0 {
		s.packet = newPacketSender(b, modelFrames)
		s.packet.trains = true
		s.packet.othersHere = true
	}
	return &sendWorld{t: t, rand: r, memory: memory, kernel: k, sender: s}
}

// drawParts returns a datagram in count parts, some of which may be empty or adjacent.
func (w *sendWorld) drawParts(size, count int) [][]byte {
	parts := make([][]byte, count)
	gap := min(w.rand.IntN(10), 1)
	at := w.rand.IntN(len(w.memory) - size - count)
	for i := range parts {
		n := size*(i+1)/count - size*i/count
		parts[i] = w.memory[at : at+n]
		at += n + gap
	}
	return parts
}

// destinations returns who is to get a datagram for the address to.
func (w *sendWorld) destinations(to netip.AddrPort, noLoopback bool) []netip.AddrPort {
	switch multicast := w.sender.plan.multicast(); {
	case to != everyone, !multicast && len(w.sender.udp.peers) == 0:
		return []netip.AddrPort{to}
	case !multicast:
		return w.sender.udp.peers
	case noLoopback:
		return []netip.AddrPort{modelGroup}
	}
	return []netip.AddrPort{modelGroup, modelSelf}
}

// drawBatch returns a batch that consists of runs of similar datagrams, and what is to leave of it.
func (w *sendWorld) drawBatch() (*batch.SendBatch, streams) {
	r, want := w.rand, streams{}
	b := &batch.SendBatch{MaxSegments: oneOf(r, 0, 0, 1, 5, 200), NoWait: r.IntN(4) == 0, NoLoopback: r.IntN(2) == 0}
	for range 1 + r.IntN(30) {
		to := oneOf(r, everyone, everyone, everyone, everyone, modelPeers[0], modelPeers[1], otherGroup, wrongIP)
		count, size, parts := oneOf(r, 1, 2, 64, r.IntN(100)), r.IntN(200), oneOf(r, 1, 2, 1+r.IntN(20))
		switch r.IntN(30) {
		case 0:
			size = 0
		case 1:
			size = batch.MaxTrainBytes / (40 + r.IntN(25))
		case 2, 3:
			count = oneOf(r, 1, 3)
			parts = (batch.MaxParts - 2 + r.IntN(4)) / count
			size += parts
		}
		for range count {
			datagram := w.drawParts(size, parts)
			b.AddParts(to, datagram...)
			for _, d := range w.destinations(to, b.NoLoopback) {
				want[d] = append(want[d], bytes.Join(datagram, nil))
			}
			if r.IntN(50) == 0 {
				size = r.IntN(size + 1)
			}
		}
	}
	return b, want
}

func (w *sendWorld) sendAndCheck() {
	t, k, c := w.t, w.kernel, &w.sender.status.stats
	b, want := w.drawBatch()
	k.sent = streams{}
	*c = Stats{}
	err := w.sender.send(b)
	for to, sent := range k.sent {
		rest := want[to]
		for i, d := range sent {
			at := slices.IndexFunc(rest, func(due []byte) bool { return bytes.Equal(due, d) })
			if at < 0 {
				t.Fatalf("datagram %d to %v is another's, damaged, repeated or out of order: %s", i, to, brief(d))
			}
			rest = rest[at+1:]
		}
	}
	if err != nil || k.fatal != 0 {
		if !errors.Is(err, k.fatal) {
			t.Fatalf("Send returned %v, want %v", err, k.fatal)
		}
		return
	}
	var sent, missing uint64
	for to := range want {
		lost := len(want[to]) - len(k.sent[to])
		if reachable := to != wrongIP && to != everyone; lost > 0 && reachable && k.loses == 0 {
			t.Fatalf("%d datagrams to %v were lost without need", lost, to)
		}
		if to != modelSelf {
			sent += uint64(len(k.sent[to]))
			missing += uint64(lost)
		}
	}
	dropped := c.DroppedFull + c.DroppedNoBuffers + c.DroppedTooBig + c.DroppedUnreachable + c.NoPeers
	if c.SentDatagrams != sent || dropped != missing {
		t.Fatalf("%d datagrams left and %d did not, but the counters say %d and %d", sent, missing, c.SentDatagrams, dropped)
	}
}
