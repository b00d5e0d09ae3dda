package sock

import (
	"syscall"
	"testing"
	"time"

	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"

	"stampede/internal/kernel/poll"
	"stampede/internal/kernel/udpstat"
)

// sendFault changes the result of a send: it returns an error, or the largest
// number of packets to send, 0 = all.
type sendFault func(msgs []unix.Mmsghdr) (limit int, errno syscall.Errno)

// faulty is the real kernel with faults. A call whose function is nil is not
// changed.
type faulty struct {
	system
	onSend     sendFault
	onReceive  func(msgs []unix.Mmsghdr) syscall.Errno
	after      func(msgs []unix.Mmsghdr) // what was received
	onPoll     func(fds []unix.PollFd, d time.Duration) (ready int, errno syscall.Errno, done bool)
	onSet      func(level, option, value int) error
	onGet      func(level, option int) (value int, err error, done bool)
	onFilter   func() error
	onMemInfo  func() error
	onCounters func() error
	onEthtool  func(words []uint32) error
	onPacket   func() error
	onDrivers  []string
	onEpoll    func(p *poll.EpollParams) error
	version    string
}

func (k *faulty) packetSocket() (int, error) {
	if k.onPacket != nil {
		return -1, k.onPacket()
	}
	return k.system.packetSocket()
}

func (k *faulty) sendmmsg(fd int, msgs []unix.Mmsghdr) (int, syscall.Errno) {
	if k.onSend != nil {
		limit, errno := k.onSend(msgs)
		if errno != 0 {
			return 0, errno
		}
		if limit > 0 && limit < len(msgs) {
			msgs = msgs[:limit]
		}
	}
	return k.system.sendmmsg(fd, msgs)
}

func (k *faulty) recvmmsg(fd int, msgs []unix.Mmsghdr) (int, syscall.Errno) {
	if k.onReceive != nil {
		if errno := k.onReceive(msgs); errno != 0 {
			return 0, errno
		}
	}
	n, errno := k.system.recvmmsg(fd, msgs)
	if k.after != nil && n > 0 {
		k.after(msgs[:n])
	}
	return n, errno
}

func (k *faulty) poll(fds []unix.PollFd, d time.Duration) (int, syscall.Errno) {
	if k.onPoll != nil {
		if ready, errno, done := k.onPoll(fds, d); done {
			return ready, errno
		}
	}
	return k.system.poll(fds, d)
}

func (k *faulty) setsockopt(fd, level, option, value int) error {
	if k.onSet != nil {
		if err := k.onSet(level, option, value); err != nil {
			return err
		}
	}
	return k.system.setsockopt(fd, level, option, value)
}

func (k *faulty) getsockopt(fd, level, option int) (int, error) {
	if k.onGet != nil {
		if v, err, done := k.onGet(level, option); done {
			return v, err
		}
	}
	return k.system.getsockopt(fd, level, option)
}

func (k *faulty) attachFilter(fd int, program []bpf.RawInstruction) error {
	if k.onFilter != nil {
		return k.onFilter()
	}
	return k.system.attachFilter(fd, program)
}

func (k *faulty) memInfo(fd int) (memInfo, error) {
	if k.onMemInfo != nil {
		return memInfo{}, k.onMemInfo()
	}
	return k.system.memInfo(fd)
}

func (k *faulty) udpCounters(fd int) (udpstat.Counters, error) {
	if k.onCounters != nil {
		return udpstat.Counters{}, k.onCounters()
	}
	return k.system.udpCounters(fd)
}

func (k *faulty) ethtool(fd int, device string, words []uint32) error {
	if k.onEthtool != nil {
		return k.onEthtool(words)
	}
	return k.system.ethtool(fd, device, words)
}

func (k *faulty) drivers(device string) []string {
	if k.onDrivers != nil {
		return k.onDrivers
	}
	return k.system.drivers(device)
}

func (k *faulty) setEpollParams(fd int, p *poll.EpollParams) error {
	if k.onEpoll != nil {
		if err := k.onEpoll(p); err != nil {
			return err
		}
	}
	return k.system.setEpollParams(fd, p)
}

func (k *faulty) release() string {
	if k.version != "" {
		return k.version
	}
	return k.system.release()
}

// openOn opens a socket that uses the kernel k.
func openOn(t testing.TB, k *faulty, c Config) *Socket {
	t.Helper()
	s, err := tryOpenOn(k, c)
	must(t, err)
	t.Cleanup(func() { s.Close() })
	return s
}

func tryOpenOn(k *faulty, c Config) (*Socket, error) {
	p, err := newPlan(c)
	if err != nil {
		return nil, err
	}
	return openNativeOn(k, p)
}
