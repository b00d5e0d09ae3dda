//go:build !exported

package evs_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"os"
	"sync"
	"testing"
	"time"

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
	inLab = func(t testing.TB, n int) []evs.Config {
		l, err := rawLab(hosts)
		if err != nil {
			t.Fatal(err)
		}
		cs := make([]evs.Config, n)
		var start []evs.ProcessorID
		group := netip.AddrPortFrom(netip.AddrFrom4([4]byte{239, 77, 1, 1}), uint16(20000+rand.IntN(20000)))
		cluster := fmt.Sprintf("test-%d", rand.Uint64())
		for i := range cs {
			start = append(start, evs.ProcessorID(i+1))
		}
		for i := range cs {
			cs[i] = evs.Config{
				Cluster: cluster, ID: evs.ProcessorID(i + 1), Expect: evs.Expected{IDs: start}, StartTogether: true, Insecure: true, Multicast: group,
				Bind: netip.AddrPortFrom(l.Hosts[i%hosts].IPv4, 0), Socket: evs.Socket{Kind: kind},
			}
			if i%3 == 2 {
				cs[i].Socket.Kind = evs.SocketNative
			}
		}
		return cs
	}
	*evs.HostInterval = time.Hour // this process is on another host than its sockets
	listen = func(c evs.Config) (s *sock.Socket, err error) {
		l, err := rawLab(hosts)
		if err != nil {
			return nil, err
		}
		for i := range l.Hosts {
			if l.Hosts[i].IPv4 != c.Bind.Addr() {
				continue
			}
			if failed := l.Hosts[i].Enter(func() { s, err = evs.Listen(c) }); failed != nil || err != nil {
				return nil, errors.Join(failed, err)
			}
			if c.Socket.Kind == kind && s.Info().Kind != sock.Kind(kind) {
				return nil, fmt.Errorf("no %v socket: %v", kind, s.Degradations())
			}
			return s, nil
		}
		return evs.Listen(c)
	}
	*evs.ListenFunc = listen
}

// rawLab returns the lab of this test process. It is removed when the process ends.
var rawLab = func() func(hosts int) (*lab.Lab, error) {
	var once sync.Once
	var l *lab.Lab
	var err error
	return func(hosts int) (*lab.Lab, error) {
		once.Do(func() { l, err = lab.New(context.Background(), hosts) })
		return l, err
	}
}()
