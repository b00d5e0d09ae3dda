//go:build !linux

package sock

import (
	"fmt"
	"net"
	"net/netip"

	"golang.org/x/net/ipv4"
	"golang.org/x/net/ipv6"
)

func openNative(p *plan) (*Socket, error) { return openPortable(p) }

func openLinks(c Config) (*Socket, error) { return nil, c.allowsLinks() }

func (s *Socket) prepareLinks(c Config, _ []Config, _ []int) (func() error, error) {
	return nil, c.allowsLinks()
}

// mark applies Config.DSCP.
func (s *portableSocket) mark() {
	set := ipv4.NewConn(s.conn).SetTOS
	if s.plan.v6 {
		set = ipv6.NewConn(s.conn).SetTrafficClass
	}
	if err := set(s.plan.trafficClass()); err != nil {
		s.status.degrade("dscp", err)
	}
}

// Map returns zeroed memory for an arena. On this system it is part of the Go
// heap.
func Map(bytes int) ([]byte, error) {
	if bytes <= 0 {
		return nil, fmt.Errorf("sock: cannot map %d bytes", bytes)
	}
	return make([]byte, bytes), nil
}

// Unmap releases memory from Map. It must not be used any more.
func Unmap([]byte) error { return nil }

func checkReversePath(*net.Interface, netip.Addr, []netip.Addr) error { return nil }

func (s *Socket) descriptors() ([]int, []Info) { return []int{-1}, []Info{s.Info()} }

// confineInVRF does nothing, because only Linux has VRFs.
func (*plan) confineInVRF(int) error { return nil }
