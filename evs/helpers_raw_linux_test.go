package evs_test

import (
	"context"
	"net/netip"
	"os"
	"sync"
	"testing"

	"stampede/evs"
	"stampede/internal/lab"
	"stampede/sock"
)

// With EVS_TEST_SOCKETS=raw or ring, the tests that use multicast run between the hosts of a lab,
// with such sockets. In clusters of three and more, every third processor has a UDP socket. It
// needs root.
func init() {
	kind, ok := map[string]evs.SocketKind{"raw": evs.SocketRaw, "ring": evs.SocketRing}[os.Getenv("EVS_TEST_SOCKETS")]
	if !ok {
		return
	}
	const hosts = 8
	// The lab is removed when the process ends.
	sharedLab := sync.OnceValues(func() (*lab.Lab, error) { return lab.New(context.Background(), hosts) })
	inLab = func(t testing.TB, cs []evs.Config) {
		l, err := sharedLab()
		must(t, err)
		for i := range cs {
			cs[i].Bind, cs[i].Insecure, cs[i].Socket.Kind = netip.AddrPortFrom(l.Hosts[i%hosts].IPv4, 0), true, kind
			if i%3 == 2 {
				cs[i].Socket.Kind = evs.SocketNative
			}
		}
	}
	labSocket = func(t testing.TB, c evs.Config) evs.Network {
		l, err := sharedLab()
		must(t, err)
		for i := range l.Hosts {
			if l.Hosts[i].IPv4 == c.Bind.Addr() {
				return listenOn(t, &l.Hosts[i], c)
			}
		}
		return nil
	}
}

// hostSocket is a socket on a host of a lab. This process is on another host, so each question about
// interfaces and routes must be asked there.
type hostSocket struct {
	*sock.Socket
	host *lab.Host
}

// listenOn opens the socket for c, and checks that it has not fallen back to another kind.
func listenOn(t testing.TB, host *lab.Host, c evs.Config) hostSocket {
	s, err := hostSocket{host: host}, error(nil)
	must(t, host.Enter(func() { s.Socket, err = evs.Listen(c) }))
	must(t, err)
	if s.Info().Kind != sock.Kind(c.Socket.Kind) {
		t.Errorf("no %v socket: %v", c.Socket.Kind, s.Degradations())
	}
	return s
}

func (s hostSocket) CheckLinks() { s.host.Enter(s.Socket.CheckLinks) }

func (s hostSocket) CheckHost() (err error) {
	s.host.Enter(func() { err = s.Socket.CheckHost() })
	return err
}

func (s hostSocket) LinkTo(to netip.Addr) (link int, ok bool) {
	s.host.Enter(func() { link, ok = s.Socket.LinkTo(to) })
	return link, ok
}
