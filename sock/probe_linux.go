package sock

import (
	"bytes"
	"errors"
	"net/netip"
	"os"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"stampede/batch"
)

var (
	errDamaged     = errors.New("a GSO batch did not arrive as it was sent")
	errNotReceived = errors.New("nothing arrived over the loopback interface")
)

// probeResult describes what the kernel supports.
type probeResult struct {
	gso, gro error  // why UDP_SEGMENT and UDP_GRO, respectively, do not work on this kernel; nil = no fault was found
	failed   error  // why the loopback test of GSO and GRO could not run; if set, a nil gso or gro does not prove support
	charge   Charge // bytes of the kernel's receive buffer that each size of packet was measured to occupy; 0 where not measured
}

// probeKernel finds out whether trains can be sent and received, and measures
// the charge of packets. It sends datagrams over the loopback interface.
func probeKernel(k kernel, pl *plan) (r probeResult) {
	p, err := newProbe(k, pl.v6)
	if err != nil {
		r.failed = err
		return r
	}
	defer p.close()
	if _, err := k.getsockopt(p.fds[0], unix.IPPROTO_UDP, unix.UDP_SEGMENT); err != nil {
		r.gso = os.NewSyscallError("getsockopt UDP_SEGMENT", err)
	}
	if err := k.setsockopt(p.fds[1], unix.IPPROTO_UDP, unix.UDP_GRO, 1); err != nil {
		r.gro = os.NewSyscallError("setsockopt UDP_GRO", err)
	}
	c := &r.charge
	if c.Small, err = p.exchange(1, 1); err == nil {
		c.Datagram, err = p.exchange(pl.DatagramBytes, 1)
	}
	if err != nil {
		r.failed = err
		return r
	}
	count := min(batch.SafeSegments, batch.MaxTrainBytes/pl.DatagramBytes)
	if r.gso != nil || pl.GSO == Off || count < 2 {
		return r
	}
	c.Train, r.gso = p.exchange(pl.DatagramBytes, count)
	return r
}

// probe has two sockets on the loopback interface, one that sends and one that
// receives. It uses the sender and the receiver of a real socket.
type probe struct {
	kernel   kernel
	fds      [2]int // descriptors of the two loopback sockets that test the kernel: [0] sends, [1] receives
	status   status
	sender   *sender
	receiver *receiver
	to       netip.AddrPort
}

func newProbe(k kernel, v6 bool) (_ *probe, err error) {
	p := &probe{kernel: k, fds: [2]int{-1, -1}}
	defer func() {
		if err != nil {
			p.close()
		}
	}()
	for i := range p.fds {
		if p.fds[i], err = newUDP(v6); err != nil {
			return nil, err
		}
	}
	loopback := netip.AddrFrom4([4]byte{127, 0, 0, 1})
	if v6 {
		loopback = netip.IPv6Loopback()
	}
	z := new(zones)
	if err = bind(p.fds[1], netip.AddrPortFrom(loopback, 0), v6, z); err != nil {
		return nil, err
	}
	if p.to, err = localAddress(p.fds[1], z); err != nil {
		return nil, err
	}
	p.status.info = Info{
		GSO: State{Mode: ModeOn}, MaxSegments: batch.SafeSegments, MaxTrainBytes: batch.MaxTrainBytes,
		Batch: reserveChunks, RingSlots: reserveChunks, SlotBytes: batch.ChunkBytes,
	}
	pl := &plan{Arena: batch.NewArena(nil), v6: v6} // the reserve is enough
	b := &base{kernel: k, plan: pl, status: &p.status}
	p.sender, p.receiver = newSender(b, p.fds[0]), newReceiver(b, udpPath{b}, []source{{fd: p.fds[1], read: k.recvmmsg}})
	return p, nil
}

func (p *probe) close() {
	for _, fd := range p.fds {
		if fd >= 0 {
			unix.Close(fd)
		}
	}
}

// exchange sends count datagrams, as a train if there are several, and checks
// what arrives. It returns their charge, or 0 if the kernel does not report it.
// If count is greater than 1, an error means that trains do not work.
func (p *probe) exchange(datagramBytes, count int) (charge int, err error) {
	payload := batch.SelfTestPattern(datagramBytes * count)
	var b batch.SendBatch
	for i := range count {
		b.Add(p.to, &batch.Datagram{Bytes: payload[i*datagramBytes : (i+1)*datagramBytes]})
	}
	before := p.charged()
	if err := p.sender.send(&b); err != nil {
		return 0, err
	}
	if err := p.sender.udp.vector.refusal; err != nil {
		return 0, err
	}
	var in [reserveChunks]batch.Received
	for rest := payload; len(rest) > 0; {
		if err := p.waitReadable(); err != nil {
			return 0, err
		}
		if len(rest) == len(payload) {
			charge = p.charged() - before
		}
		n, err := p.receiver.receive(in[:])
		if err != nil {
			return 0, err
		}
		for i := range in[:n] {
			r := &in[i]
			if !bytes.HasPrefix(rest, r.Bytes) || len(r.Bytes) != min(datagramBytes, len(rest)) && r.SegmentBytes != datagramBytes {
				return 0, errDamaged
			}
			rest = rest[len(r.Bytes):]
		}
	}
	return max(charge, 0), nil
}

// waitReadable waits until there is something to receive. The loopback
// interface delivers during the send, so this is almost always at once.
func (p *probe) waitReadable() error {
	fds := []unix.PollFd{{Fd: int32(p.fds[1]), Events: unix.POLLIN}}
	for range receiveTries { // a signal may interrupt the call
		ready, errno := p.kernel.poll(fds, 100*time.Millisecond)
		switch {
		case errno != 0:
		case ready > 0:
			return nil
		default:
			return errNotReceived
		}
	}
	return errNotReceived
}

// charged returns the number of bytes in the receive buffer.
func (p *probe) charged() int {
	m, err := p.kernel.memInfo(p.fds[1])
	if err != nil {
		return 0
	}
	return int(m[memReceive])
}

// damagesUniformTrains reports whether the kernel damages the headers of trains
// whose datagrams all have the same size. Linux does so on some devices since
// 7.0; 7.1.5 fixes it.
func damagesUniformTrains(release string) bool {
	var v [3]int
	for i, s := range strings.SplitN(release, ".", 3) {
		end := strings.IndexFunc(s, func(r rune) bool { return r < '0' || r > '9' })
		if end >= 0 {
			s = s[:end]
		}
		v[i], _ = strconv.Atoi(s)
	}
	return v[0] == 7 && (v[1] == 0 || v[1] == 1 && v[2] < 5)
}

// probeNIC asks the driver for the size of its receive ring and for its
// interrupt delay. Many drivers do not answer, for example those of loopback
// and veth (EOPNOTSUPP).
func probeNIC(k kernel, fd int, device string) (n NIC) {
	ring := make([]uint32, 9) // struct ethtool_ringparam (linux/ethtool.h)
	ring[0] = unix.ETHTOOL_GRINGPARAM
	if k.ethtool(fd, device, ring) == nil {
		n.RxRingMax, n.RxRing = int(ring[1]), int(ring[5])
	}
	coalesce := make([]uint32, 23) // struct ethtool_coalesce
	coalesce[0] = unix.ETHTOOL_GCOALESCE
	if k.ethtool(fd, device, coalesce) == nil {
		n.RxDelay = time.Duration(coalesce[1]) * time.Microsecond
		n.RxFrames = int(coalesce[2])
	}
	return n
}

// chooseSlots sets the number of slots and the spinning time. Values in
// the configuration have priority.
//
//   - One system call receives as much as the kernel takes from the card at a
//     time: 64 packets (NAPI_POLL_WEIGHT), or the number that the card collects
//     before it sends an interrupt if that is larger.
//   - One Receive empties the ring of the card. With GRO one such call is
//     enough, because each slot holds dozens of packets.
//   - Adaptive spins for two interrupt delays of the card.
func chooseSlots(i *Info, p *plan) {
	const napiWeight = 64
	if i.Batch = p.Batch; i.Batch == 0 {
		i.Batch = min(max(napiWeight, i.NIC.RxFrames), 4*napiWeight)
	}
	if i.RingSlots = p.RingSlots; i.RingSlots == 0 {
		i.RingSlots = i.Batch
		if i.SlotBytes < batch.ChunkBytes {
			i.RingSlots = min(max(i.Batch, i.NIC.RxRing, 4*napiWeight), 1024)
		}
		if p.Arena != nil { // leave most of a shared arena to the other users
			perChunk := max(1, batch.ChunkBytes/i.SlotBytes)
			i.RingSlots = min(i.RingSlots, max(perChunk*p.Arena.Len()/4, 1))
		}
	}
	i.Batch = min(i.Batch, i.RingSlots)
	// A wake-up costs about 50 µs, so spinning for less saves nothing.
	const minSpin, maxSpin = 50 * time.Microsecond, 200 * time.Microsecond
	i.Spin = min(max(minSpin, 2*i.NIC.RxDelay), maxSpin)
}
