package crashnotice

import (
	"encoding/hex"
	"encoding/json"
	"errors"
	"net/netip"
	"os"
	"os/signal"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

const (
	childName         = "crash-notice"
	argumentsVariable = "CRASH_NOTICE_ARGUMENTS"

	pageFD, queueFD = 3, 4 // the child's descriptors

	maxMessageBytes = 128 << 10
	maxLinks        = 64
)

// The child must take the parent's way through main, which can depend on flags. But its command line must differ, or
// pkill -f would kill both. So the arguments travel in the environment.
var (
	isChild   = restoreArguments()
	arguments = slices.Clone(os.Args) // before main can change them
)

func childEnvironment() []string {
	encoded := hex.EncodeToString([]byte(strings.Join(arguments, "\x00")))
	return append(os.Environ(), argumentsVariable+"="+encoded, "GOMAXPROCS=2")
}

// restoreArguments gives a child the os.Args of its parent. In any other process it returns false.
func restoreArguments() bool {
	encoded, found := os.LookupEnv(argumentsVariable)
	joined, err := hex.DecodeString(encoded)
	if !found || err != nil || !slices.Equal(os.Args, []string{childName}) {
		return false
	}
	os.Args = strings.Split(string(joined), "\x00")
	return true
}

// RunIfChild does the child's work and exits, if Start has started this process. Otherwise it does nothing.
func RunIfChild() {
	if !isChild {
		return
	}
	status := 0
	if runChild() != nil {
		status = 1
	}
	unix.Exit(status) // os.Exit would run the hooks of coverage and of the race detector, which sleeps for a second
}

func runChild() error {
	signal.Ignore(unix.SIGTERM, unix.SIGINT, unix.SIGHUP) // systemd sends them to all processes of a service
	p, err := mapPage(pageFD)
	if err != nil {
		return err
	}
	os.WriteFile("/proc/self/comm", []byte(childName), 0) // otherwise top shows "exe"
	p.ready.Store(true)
	if err := p.awaitOwnerDeath(); err != nil {
		return err
	}
	n, err := receiveNotice()
	if err != nil {
		return err
	}
	Repeat(func() {
		for _, k := range n.Links {
			for _, to := range k.To {
				k.send(n.Datagram, to)
			}
		}
	})
	for _, k := range n.Links {
		unix.Close(k.Socket) // sooner than the exit would, because a restart needs the port
	}
	return nil
}

// receiveNotice takes the notice out of the queue.
func receiveNotice() (n Notice, err error) {
	message := make([]byte, maxMessageBytes)
	control := make([]byte, unix.CmsgSpace(4*maxLinks))
	size, controlSize, _, _, err := unix.Recvmsg(queueFD, message, control, unix.MSG_DONTWAIT)
	if err != nil {
		return n, err
	}
	if err := json.Unmarshal(message[:size], &n); err != nil {
		return n, err
	}
	var sockets []int
	if rights, _ := unix.ParseSocketControlMessage(control[:controlSize]); len(rights) == 1 {
		sockets, _ = unix.ParseUnixRights(&rights[0])
	}
	if len(sockets) != len(n.Links) {
		return n, errors.New("sockets are missing")
	}
	for i, fd := range sockets {
		n.Links[i].Socket = fd
	}
	return n, nil
}

// send sends a datagram. It ignores errors, because nobody is left to report them to.
func (k Link) send(datagram []byte, to netip.AddrPort) {
	ip := to.Addr().Unmap()
	var address unix.Sockaddr = &unix.SockaddrInet6{Addr: ip.As16(), Port: int(to.Port()), ZoneId: uint32(k.Interface)}
	level, ttl, loop := unix.IPPROTO_IPV6, unix.IPV6_MULTICAST_HOPS, unix.IPV6_MULTICAST_LOOP
	if ip.Is4() {
		address = &unix.SockaddrInet4{Addr: ip.As4(), Port: int(to.Port())}
		level, ttl, loop = unix.IPPROTO_IP, unix.IP_MULTICAST_TTL, unix.IP_MULTICAST_LOOP
	}
	if ip.IsMulticast() { // the parent has changed these options from batch to batch
		unix.SetsockoptInt(k.Socket, level, ttl, k.TTL)
		unix.SetsockoptInt(k.Socket, level, loop, 1)
	}
	unix.Sendto(k.Socket, datagram, unix.MSG_DONTWAIT, address)
}
