package sock

import (
	"errors"
	"net"
	"net/netip"
)

// prepareLinks returns LinkChange.Apply for the links with these configs. from is LinkChange.From.
func (s *Socket) prepareLinks(c Config, configs []Config, from []int) (func() error, error) {
	var own []netip.Prefix
	if n, ok := s.current.Load().impl.(*nativeSocket); ok {
		if n.pollsCard {
			return nil, invalid("BusyPoll", "a socket that polls its network card cannot change its links: start it again")
		}
		var err error
		own, err = prefixes(&net.Interface{Index: s.info().InterfaceIndex}) // here, because the loop must not wait for netlink
		if err != nil {
			return nil, err
		}
	}
	return func() error {
		if err := s.makeLinked(c, own); err != nil {
			return err
		}
		return s.impl.(*linkedSocket).change(configs, from)
	}, nil
}

// makeLinked makes a nativeSocket the only link of a linkedSocket. Its descriptors stay open. own is as in
// link.setSocket.
func (s *Socket) makeLinked(c Config, own []netip.Prefix) error {
	s.guard.joining.Lock()
	defer s.guard.joining.Unlock()
	s.guard.waiting.Lock()
	defer s.guard.waiting.Unlock()
	s.guard.mu.Lock()
	defer s.guard.mu.Unlock()
	n, ok := s.impl.(*nativeSocket)
	if s.guard.closed.Load() {
		return net.ErrClosed
	}
	if !ok {
		return nil
	}
	l, err := newLinkedSocket(n.kernel, c, n.status.info)
	if err != nil {
		return err
	}
	n.plan.linked = true
	for _, fd := range []int{n.unicast, n.group, n.sender.udp.fd} {
		if fd >= 0 {
			err = errors.Join(err, n.plan.confine(fd))
		}
	}
	if err != nil {
		n.plan.linked = false
		l.waiter.Close()
		return err
	}
	only := link{config: n.plan.Config}
	only.setSocket(newSocket(n, n.status), n.plan, own)
	l.guard, l.peers, n.status.info.Coalesce = s.guard, n.plan.Peers, false
	l.setLinks([]link{only})
	s.use(l, l.status)
	l.wake() // in place of a Wake that has still found n
	n.waiter.Close()
	return nil
}
