package worker

import (
	"fmt"
	"net"
	"net/netip"
	"os"
	"strings"
	"syscall"
)

// ServerSockets are the fixed addresses at which an engine's server listens on each host.
type ServerSockets struct {
	TCP, UDP []uint16
	Abstract string // name of an abstract Unix socket, with its @; "" = none
}

// CheckFree returns an error if another program has one of the sockets. It sends nothing to that program.
func (s *ServerSockets) CheckFree(ip netip.Addr) error {
	for _, port := range s.TCP {
		l, err := net.Listen("tcp", netip.AddrPortFrom(ip, port).String())
		if err != nil {
			return err
		}
		l.Close()
	}
	for _, port := range s.UDP {
		c, err := net.ListenPacket("udp", netip.AddrPortFrom(ip, port).String())
		if err != nil {
			return err
		}
		c.Close()
	}
	if s.Abstract == "" {
		return nil
	}
	list, _ := os.ReadFile("/proc/net/unix") // Only Linux has this file, and abstract sockets.
	for line := range strings.Lines(string(list)) {
		// Some programs pad the name with zeros, which the kernel shows as @.
		if strings.HasSuffix(strings.TrimRight(line, "@\n"), " "+s.Abstract) {
			return fmt.Errorf("socket %s: %w", s.Abstract, syscall.EADDRINUSE)
		}
	}
	return nil
}

// openSocketCheck returns an empty system if the sockets of Assignment.MustBeFree are free.
func openSocketCheck(a *Assignment) (*System, error) {
	if err := a.MustBeFree.CheckFree(a.Bind.Addr()); err != nil {
		return nil, fmt.Errorf("%w; bench uses only servers that it has started, so stop the other one, or choose other machines", err)
	}
	return &System{Close: func() error { return nil }}, nil
}
