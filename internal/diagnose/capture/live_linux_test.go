package capture

import (
	"bytes"
	"context"
	"net"
	"os/exec"
	"testing"

	"golang.org/x/sys/unix"

	"stampede/internal/testkit/testenv"
)

// Datagrams are also found on interfaces without Ethernet frames, such as those of WireGuard.
func TestLiveTunnel(t *testing.T) {
	testenv.Namespace(t)
	testenv.NeedCommand(t, "ip")
	fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_CLOEXEC, 0)
	if err != nil {
		testenv.Skip(t, "the kernel has no TUN devices")
	}
	defer unix.Close(fd)
	request, err := unix.NewIfreq("tunnel")
	testenv.Must(t, err)
	request.SetUint16(unix.IFF_TUN | unix.IFF_NO_PI)
	testenv.Must(t, unix.IoctlIfreq(fd, unix.TUNSETIFF, request))
	for _, command := range [][]string{{"link", "set", "tunnel", "up"}, {"address", "add", "10.79.0.1/24", "dev", "tunnel"}} {
		testenv.Output(t, exec.Command("ip", command...))
	}
	r, err := Live(t.Context(), "tunnel")
	testenv.Must(t, err)
	c, err := net.Dial("udp", "10.79.0.2:5501")
	testenv.Must(t, err)
	defer c.Close()
	all, _, _ := readAll(t, readSample(t))
	_, err = c.Write(all[0].Bytes)
	testenv.Must(t, err)
	if d, _, err := r.Next(); err != nil || !bytes.Equal(d.Bytes, all[0].Bytes) || d.To.String() != "10.79.0.2:5501" {
		t.Errorf("%+v, %v; left out %v", d, err, r.Foreign)
	}
}

func TestLiveCountsDroppedPackets(t *testing.T) {
	testenv.Namespace(t, "ip link set lo up")
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	r, err := Live(ctx, "lo")
	testenv.Must(t, err)
	c, err := net.ListenPacket("udp", "127.0.0.1:0")
	testenv.Must(t, err)
	defer c.Close()
	d, sent := []byte(firstDatagram(t)), 0
	for ; r.Dropped() < 10 && sent < 1e6; sent++ {
		_, err = c.WriteTo(d, c.LocalAddr())
		testenv.Must(t, err)
	}
	cancel()
	for err == nil {
		_, _, err = r.Next()
	}
	if n := r.Dropped(); n < 10 || n >= sent {
		t.Errorf("%d of %d packets were dropped", n, sent)
	}
}
