package sock

import (
	"os"
	"syscall"
	"time"
)

// An error does not tell how long its cause lasts: a blackhole route gives the same EINVAL as a device that takes no
// trains. So a sender that has given up trains or its packet socket tries them again. A failed try loses nothing,
// because the refused packets are sent in the slower way.

const (
	retryInterval = 5 * time.Second
	maxRefusals   = 2 // trains in a row that the kernel must refuse, while it takes their datagrams, before GSO is given up
)

// fallback tells when to try a feature again. The zero value means that the feature has not failed.
type fallback struct {
	retryAt time.Time
	trying  bool // whether the feature is in use again, and has neither worked nor failed yet
}

// fail notes that the feature has failed, and reports whether it had worked until now.
func (f *fallback) fail() (isNew bool) {
	isNew = f.retryAt.IsZero()
	*f = fallback{retryAt: time.Now().Add(retryInterval)}
	return isNew
}

// update begins a try if one is due. It reads the clock only while the feature is not in use.
func (f *fallback) update() {
	if f.isActive() && time.Now().After(f.retryAt) {
		f.trying = true
	}
}

// isActive reports whether the sender must do without the feature.
func (f *fallback) isActive() bool { return !f.retryAt.IsZero() && !f.trying }

// sendsTrains reports whether GSO is in use, or is being tried again.
func (b *base) sendsTrains() bool { return b.status.info.GSO.Mode == ModeOn || b.gso.trying }

// decidesAboutGSO reports whether the fate of the train o shows whether GSO works. If the socket has a group, only trains
// to it count: IPsec takes no trains, and often protects only unicast. Other refused trains are split each time.
func (b *base) decidesAboutGSO(o outgoing) bool { return o.peer == toGroup || !b.plan.multicast() }

// noteRefusedTrain is called when the kernel has refused a train, and has then taken all its datagrams.
func (v *sendVector) noteRefusedTrain(o outgoing, errno syscall.Errno) {
	if !v.decidesAboutGSO(o) {
		return
	}
	v.refusal = os.NewSyscallError("sendmmsg with UDP_SEGMENT", errno)
	v.refusals++
	if v.refusals < maxRefusals {
		return
	}
	if isNew := v.gso.fail(); isNew {
		v.status.info.GSO = State{ModeFallback, v.refusal.Error()}
		v.status.degrade("gso", v.refusal)
		v.status.publish()
	}
}

// noteSentTrain is called when the UDP socket has taken a train.
func (v *sendVector) noteSentTrain(o outgoing) {
	if !v.decidesAboutGSO(o) {
		return
	}
	v.refusals = 0
	if v.gso.trying {
		v.gso = fallback{}
		v.status.info.GSO = State{Mode: ModeOn}
		v.status.publish()
	}
}

// noteRefusedFrames is called when the packet socket has left packets to UDP.
func (s *packetSender) noteRefusedFrames() {
	s.trainRefused = s.vector.unsent[0].isTrain()
	if isNew := s.fallback.fail(); isNew {
		s.reportUDP(os.NewSyscallError("sendmmsg", s.vector.failure))
	}
}

// noteSentFrame is called when the packet socket has taken a packet. A single datagram does not show that trains work.
func (s *packetSender) noteSentFrame(o outgoing) {
	if s.fallback.trying && (o.isTrain() || !s.trainRefused) {
		s.fallback = fallback{}
		s.status.info.Kind = s.plan.Kind
		s.status.publish()
	}
}

// reportUDP reports that the packet socket is not used for sending.
func (b *base) reportUDP(cause error) {
	b.status.info.Kind = Native
	b.status.degrade(b.plan.Kind.String(), cause)
	b.status.publish()
}
