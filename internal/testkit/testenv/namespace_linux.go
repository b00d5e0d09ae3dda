package testenv

import (
	"os/exec"
	"runtime"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// Namespace moves the calling goroutine, but no other, to an empty network namespace until the
// test ends, and runs commands there.
func Namespace(t testing.TB, commands ...string) {
	t.Helper()
	NeedRoot(t)
	for _, c := range commands {
		NeedCommand(t, strings.Fields(c)[0])
	}
	runtime.LockOSThread() // never unlocked, so that the thread ends with the goroutine
	Must(t, unix.Unshare(unix.CLONE_NEWNET))
	for _, c := range commands {
		words := strings.Fields(c)
		Output(t, exec.Command(words[0], words[1:]...))
	}
}

// SlowCard is a network interface va with the address 10.9.0.1, whose queue is full after some
// datagrams to 10.9.0.2. See Namespace.
func SlowCard(t testing.TB) {
	t.Helper()
	Namespace(t, "ip link add va type veth peer name vb", "ip link set va up", "ip link set vb up", "ip address add 10.9.0.1/24 dev va",
		"ip neighbour add 10.9.0.2 lladdr 02:00:00:00:00:02 dev va", "tc qdisc add dev va root tbf rate 8kbit burst 10kb limit 30000")
}
