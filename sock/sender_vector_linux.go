package sock

import (
	"fmt"
	"net/netip"
	"os"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"stampede/batch"
)

const (
	maxSendPackets = 256 // most packets in one sendmmsg: 64 GSO packets to each of 4 peers, or 4 times 64 single datagrams
	maxSendParts   = 2 * batch.MaxParts
)

// outgoing is a packet to be sent: a train or one of its datagrams, for one
// destination.
type outgoing struct {
	train    *batch.Train
	to       *destination // route and ARP state of the packet's destination; nil for the socket's multicast group, and for an untracked address
	datagram int32        // index of the one datagram to send from the train (GSO packet), or wholeTrain to send all as one packet
	peer     int32        // where the packet goes: an index in sender.peers, toAddress (the train's own address) or toGroup (multicast)
	runt     bool         // whether a short datagram of zeros is appended to the GSO packet, to avoid a kernel bug; see Config.Runt
}

const (
	wholeTrain int32 = -1
	toAddress  int32 = -1 // value of outgoing.peer for a packet to the explicit address Train.To, not to a peer or the group
	toGroup    int32 = -2
)

// sender converts a batch.SendBatch to packets and sends them. The memory that
// the kernel reads is allocated in newSender and used for every call.
type sender struct {
	kernel kernel
	fd     int
	plan   *plan
	status *status
	zones  *zones

	group     address // socket address of the multicast group; its size is 0 without multicast
	loopback  bool    // whether the kernel now loops sent multicast datagrams back to this host (IP_MULTICAST_LOOP)
	peers     []netip.AddrPort
	peerNames []address
	raw       *sender // second sender, for the AF_PACKET socket of Kind Raw or Ring; nil for other kinds, after a failure, and in that sender
	*rawState         // headers and other state for sending whole Ethernet frames; nil in the sender of a UDP socket

	// destinations and outlets keep absent hosts from filling the send buffer. Both are nil unless
	// isolateAbsent was called.
	destinations *destinations
	outlets      *outlets

	// Packet i uses element i of msgs, names, controls and pending, and some of
	// iovs[:used].
	msgs     []unix.Mmsghdr
	names    []address
	controls []segmentControl
	pending  []outgoing
	iovs     []unix.Iovec
	n, used  int

	firstRefusal time.Time // time at which the kernel first refused the current packet for lack of buffer space; see isStuck
	stuckUntil   time.Time // time until which Send drops what the kernel refuses on this stalled link, instead of waiting

	waitLeft time.Duration // time that the current Send may still wait for buffer space; it starts at SendPatience
	batch    *batch.SendBatch
	rest     []outgoing // scratch memory for the unsent packets while a refused GSO packet is resent as single datagrams
	parts    [][]byte   // scratch memory for the slices of the packet being added
	joined   []byte     // scratch memory into which a packet is copied if it has more slices than sendmsg accepts
	zero     []byte     // payload of a runt: the datagram of zeros that is appended to a GSO packet to avoid a kernel bug
	pollFd   []unix.PollFd
}

func newSender(k kernel, fd int, p *plan, st *status, z *zones) *sender {
	s := &sender{
		kernel: k, fd: fd, plan: p, status: st, zones: z, loopback: p.loopsBack(false),
		msgs:     make([]unix.Mmsghdr, maxSendPackets),
		names:    make([]address, maxSendPackets),
		controls: make([]segmentControl, maxSendPackets),
		pending:  make([]outgoing, maxSendPackets),
		iovs:     make([]unix.Iovec, maxSendParts),
		rest:     make([]outgoing, 0, maxSendPackets),
		parts:    make([][]byte, 0, 8),
		zero:     make([]byte, batch.RuntBytes),
		pollFd:   make([]unix.PollFd, 1),
	}
	for i := range s.controls {
		c := &s.controls[i].header
		c.Level, c.Type = unix.SOL_UDP, unix.UDP_SEGMENT
		c.SetLen(unix.CmsgLen(2))
	}
	if p.multicast() {
		s.group.set(p.Group, p.v6, z)
	}
	return s
}

// end forgets the batch.
func (s *sender) end() { s.batch, s.n, s.used = nil, 0, 0 }

// addTrain adds a train as one packet if the kernel supports it, and otherwise
// one packet for each datagram.
func (s *sender) addTrain(o outgoing) error {
	t, i := o.train, &s.status.info
	uniform := t.Count > 1 && t.Bytes == t.Count*t.SegmentBytes
	o.runt = i.Runt && uniform
	if t.Count == 1 || i.GSO.Mode == ModeOn && t.Count <= i.MaxSegments && t.Bytes <= i.MaxTrainBytes &&
		!(uniform && i.SplitEqual) && !(o.runt && t.SegmentBytes <= batch.RuntBytes) && !s.refuses(t) {
		o.datagram = wholeTrain
		return s.add(o)
	}
	return s.addSplit(o)
}

// addSplit adds one packet for each datagram of a train.
func (s *sender) addSplit(o outgoing) error {
	o.runt = false
	for i := range o.train.Count {
		o.datagram = int32(i)
		if err := s.add(o); err != nil {
			return err
		}
	}
	return nil
}

// add adds one packet. If there is no room, it sends the others first.
func (s *sender) add(o outgoing) error {
	parts := s.batch.Iov(o.train)
	if o.datagram != wholeTrain {
		s.parts = s.batch.Datagram(o.train, int(o.datagram), s.parts[:0])
		parts = s.parts
	}
	if len(parts) >= batch.MaxParts { // >= because a runt needs one more
		if err := s.flush(); err != nil { // an earlier packet may use s.joined
			return err
		}
		parts = s.join(parts)
	}
	if s.n == len(s.msgs) || s.used+len(parts)+2 > len(s.iovs) {
		if err := s.flush(); err != nil {
			return err
		}
	}
	first, h := s.used, &s.msgs[s.n].Hdr
	if s.rawState != nil { // the head has the address
		var head []byte
		head, parts = s.head(s.n, o, parts)
		s.addPart(head)
	} else if name := s.name(o); name != nil {
		h.Name, h.Namelen = name.pointer(), name.size
	} else {
		s.drop(&s.status.stats.DroppedUnreachable, o)
		return nil
	}
	for _, part := range parts {
		s.addPart(part)
	}
	if o.runt {
		s.addPart(s.zero)
	}
	h.Iov = &s.iovs[first]
	h.SetIovlen(s.used - first)
	h.Control = nil
	h.SetControllen(0)
	if o.isTrain() && s.rawState == nil {
		c := &s.controls[s.n]
		c.segmentBytes = uint16(o.train.SegmentBytes)
		h.Control = (*byte)(unsafe.Pointer(c))
		h.SetControllen(unix.CmsgSpace(2))
	}
	s.pending[s.n] = o
	s.n++
	return nil
}

func (s *sender) addPart(b []byte) {
	v := &s.iovs[s.used]
	v.Base = unsafe.SliceData(b)
	v.SetLen(len(b))
	s.used++
}

// join copies a packet that has more parts than the kernel accepts.
func (s *sender) join(parts [][]byte) [][]byte {
	if s.joined == nil {
		s.joined = make([]byte, 0, batch.ChunkBytes)
	}
	s.joined = s.joined[:0]
	for _, part := range parts {
		s.joined = append(s.joined, part...)
	}
	s.parts = append(s.parts[:0], s.joined)
	s.status.stats.Gathered++
	return s.parts
}

// datagrams returns the number of datagrams in the packet, without the runt.
func (o outgoing) datagrams() uint64 {
	if o.datagram == wholeTrain {
		return uint64(o.train.Count)
	}
	return 1
}

// bytes returns the size of the packet without the runt.
func (o outgoing) bytes() uint64 {
	t := o.train
	if o.datagram == wholeTrain {
		return uint64(t.Bytes)
	}
	return uint64(min(t.SegmentBytes, t.Bytes-int(o.datagram)*t.SegmentBytes))
}

// isTrain reports whether the packet has several datagrams.
func (o outgoing) isTrain() bool { return o.datagram == wholeTrain && o.train.Count > 1 }

func (s *sender) drop(counter *uint64, o outgoing) { *counter += o.datagrams() }

// flush sends all packets that were added, and forgets them.
func (s *sender) flush() error {
	err := s.sendAll()
	s.reset()
	if s.destinations != nil {
		s.destinations.current = false
	}
	return err
}

func (s *sender) reset() {
	clear(s.iovs[:s.used])
	s.n, s.used = 0, 0
}

// sendAll sends the packets. If a call fails, handleError decides about the
// first packet that was not sent, and sendAll continues with the rest.
func (s *sender) sendAll() error {
	tries := 0 // failed calls that began with packet done
	for done := 0; done < s.n; {
		fd, end := s.nextRun(done)
		sent, errno := s.kernel.sendmmsg(fd, s.msgs[done:end])
		if errno == 0 && sent > 0 {
			s.count(s.pending[done:done+sent], done+sent < end)
			done, tries = done+sent, 0
			continue
		}
		if errno == 0 {
			errno = unix.EAGAIN
		}
		switch s.handleError(fd, errno, s.pending[done], tries) {
		case retry:
			s.status.stats.SendRetries++
			tries++
		case skip:
			done, tries = done+1, 0
		case split:
			if err := s.sendSplit(done, errno); err != nil {
				return err
			}
			done, tries = 0, 0 // sendSplit has added the packets after the train again, as 0 to s.n
		case useUDP:
			return s.fallBack(done, errno)
		case fail:
			err := os.NewSyscallError("sendmmsg", errno)
			if errno == unix.EFAULT {
				err = fmt.Errorf("%w: the program has unmapped memory that is being sent, or has shortened its file", err)
			}
			return err
		}
	}
	return nil
}

// count updates Stats after a call has sent packets.
func (s *sender) count(packets []outgoing, partial bool) {
	c, i := &s.status.stats, &s.status.info
	c.SendCalls++
	if partial {
		c.PartialSends++
	}
	for _, o := range packets {
		if o.unresolved() {
			o.to.queued = min(o.to.queued+int(o.bytes())+packetCharge, maxQueued)
		}
		if o.peer != toGroup || s.raw == nil { // otherwise it is the copy for this host
			c.SentPackets++
			c.SentDatagrams += o.datagrams()
			c.SentBytes += o.bytes()
		}
		if o.peer == toGroup && i.Filter && s.loopback && s.rawState == nil {
			c.OwnFiltered += o.filtered(i.GRO.Mode == ModeOn)
		}
	}
}

// filtered returns how many packets the filter of this socket's own group
// socket drops for o: one if that socket receives trains (gro), and otherwise
// one for each datagram.
func (o outgoing) filtered(gro bool) uint64 {
	n := o.datagrams()
	switch {
	case gro:
		return 1
	case o.runt:
		return n + 1
	}
	return n
}

// sendPause is how long Send waits if the device queue is full. It takes about
// as long to send a small part of a queue of 1000 packets at 1 Gb/s. No event
// reports free space in this queue.
const sendPause = 100 * time.Microsecond

// action is what happens to a packet after a call that failed.
type action uint8

const (
	retry  action = iota
	skip          // after a failed send: go on with the next packet; the failed one was dropped and counted
	split         // after a failed send: resend the datagrams of the GSO packet one by one
	useUDP        // after a failed send: give up the AF_PACKET socket, and send by UDP from now on
	fail          // after a failed send: return the error to the caller of Send
)

// handleError decides about the packet for which sendmmsg failed on the socket fd. tries
// is the number of times that it has failed before for this packet.
func (s *sender) handleError(fd int, errno syscall.Errno, o outgoing, tries int) action {
	c := &s.status.stats
	switch errno {
	case unix.EINTR:
		return retry
	case unix.EAGAIN:
		// Nobody waits for the side socket. The limit ends the loop if new sockets are full, too.
		if tries < maxReplacements && s.replaceIfClogged(fd) || fd == s.fd && !s.isStuck(tries) && s.waitWritable() {
			return retry
		}
		s.drop(&c.DroppedFull, o)
		return skip
	case unix.ENOBUFS, unix.ENOMEM:
		if !s.isStuck(tries) && s.pause() {
			return retry
		}
		s.drop(&c.DroppedNoBuffers, o)
		return skip
	case unix.EBADF, unix.ENOTSOCK, unix.EFAULT, unix.ENOSYS:
		return fail
	}
	// The packet socket stays in use while its interface is down, and works again afterwards.
	if s.rawState != nil && (errno != unix.EMSGSIZE || o.isTrain()) && errno != unix.ENETDOWN {
		return useUDP
	}
	switch errno {
	case unix.EIO, unix.EINVAL, unix.EMSGSIZE, unix.ENOPROTOOPT, unix.EOPNOTSUPP:
		// EIO: before Linux 6.11, UDP_SEGMENT needs a device that computes checksums.
		// EINVAL, EMSGSIZE: no UDP_SEGMENT, or a datagram exceeds the MTU.
		if o.isTrain() {
			return split
		}
		if errno == unix.EMSGSIZE {
			s.drop(&c.DroppedTooBig, o)
			return skip
		}
	}
	// ECONNREFUSED, EHOSTUNREACH, EPERM and similar errors. The first one may
	// belong to an earlier datagram, because the kernel reports an ICMP error
	// with the next call (udp(7)). The second one belongs to this packet.
	if tries == 0 {
		return retry
	}
	s.drop(&c.DroppedUnreachable, o)
	return skip
}

// One of several links is stuck if the kernel refuses one packet for stallLimit, in which 100 Mb/s carry two
// trains. Then Send does not wait for this link until it has refused nothing for stuckTime.
const (
	stallLimit = 10 * time.Millisecond
	stuckTime  = time.Second
)

// isStuck reports whether a packet that the kernel has just refused must be dropped at once, so that
// the other links need not wait. tries is the number of earlier failures for this packet.
func (s *sender) isStuck(tries int) bool {
	if !s.plan.several {
		return false
	}
	now := time.Now()
	if tries == 0 {
		s.firstRefusal = now
	}
	if now.After(s.stuckUntil) && now.Sub(s.firstRefusal) < stallLimit {
		return false
	}
	s.stuckUntil, s.waitLeft = now.Add(stuckTime), 0
	return true
}

// waitWritable waits for space in the send buffer. It returns false if
// SendPatience is over.
func (s *sender) waitWritable() bool {
	for s.waitLeft > 0 {
		s.status.stats.SendWaits++
		s.pollFd[0] = unix.PollFd{Fd: int32(s.fd), Events: unix.POLLOUT}
		start, limit := time.Now(), s.waitLeft
		if s.plan.several {
			limit = min(limit, stallLimit)
		}
		n, errno := s.kernel.poll(s.pollFd, limit)
		if errno == 0 && n == 0 && limit == s.waitLeft {
			s.waitLeft = 0
			return false
		}
		// Subtract at least sendPause: a socket may be writable but still
		// refuse the packet, again and again.
		s.waitLeft -= max(time.Since(start), sendPause)
		if errno == 0 {
			return true
		}
	}
	return false
}

// pause gives the device queue time to drain. It returns false if SendPatience
// is over.
func (s *sender) pause() bool {
	if s.waitLeft <= 0 {
		return false
	}
	s.status.stats.SendPauses++
	s.waitLeft -= sendPause
	s.kernel.poll(nil, sendPause)
	return true
}

// sendSplit sends the datagrams of the train in packet done one by one, and
// adds the packets after it again. If this succeeds and no datagram was too
// large, the kernel has refused the train as such, and the socket stops using
// trains.
func (s *sender) sendSplit(done int, errno syscall.Errno) error {
	rest := append(s.rest[:0], s.pending[done:s.n]...)
	s.rest = nil // flush may call sendSplit again
	s.reset()

	c := &s.status.stats
	sent, tooBig := c.SentDatagrams, c.DroppedTooBig
	err := s.addSplit(rest[0])
	if err == nil {
		err = s.flush()
	}
	if c.SentDatagrams > sent && c.DroppedTooBig == tooBig {
		s.disableGSO(errno)
	}
	for _, o := range rest[1:] {
		if err != nil {
			break
		}
		if o.datagram == wholeTrain {
			err = s.addTrain(o)
		} else {
			err = s.add(o)
		}
	}
	clear(rest)
	s.rest = rest[:0]
	return err
}

// disableGSO makes the socket send all datagrams one by one from now on.
func (s *sender) disableGSO(errno syscall.Errno) {
	i := &s.status.info
	if i.GSO.Mode != ModeOn {
		return
	}
	cause := os.NewSyscallError("sendmmsg with UDP_SEGMENT", errno)
	i.GSO = State{ModeFallback, cause.Error()}
	s.status.degrade("gso", cause)
	s.status.publish()
}

func (o outgoing) unresolved() bool { return o.to != nil && o.to.unresolved }
