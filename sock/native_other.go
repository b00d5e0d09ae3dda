//go:build !linux

package sock

import (
	"fmt"
	"net"
	"net/netip"
)

func openNative(p *plan) (*Socket, error) { return openPortable(p) }

func openLinks(c Config) (*Socket, error) { return nil, c.allowsLinks() }

func (s *Socket) prepareLinks(c Config, _ []Config, _ []int) (func() error, error) {
	return nil, c.allowsLinks()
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
