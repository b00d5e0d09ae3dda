package sock

// descriptors returns the arguments for the function of WithDescriptors. guard.mu is held.
func (s *Socket) descriptors() (fds []int, links []Info) {
	l, ok := s.impl.(*linkedSocket)
	if !ok {
		return []int{s.sendDescriptor()}, []Info{s.Info()}
	}
	fds = make([]int, len(l.links))
	links = make([]Info, len(l.links))
	for i, k := range l.links {
		fds[i] = -1
		if k.socket != nil {
			fds[i] = k.socket.sendDescriptor()
			links[i] = k.socket.Info()
		}
	}
	return fds, links
}

// sendDescriptor returns the UDP socket with which a Socket of one link sends.
func (s *Socket) sendDescriptor() int {
	if n, ok := s.impl.(*nativeSocket); ok {
		return n.sender.udp.fd
	}
	fd := -1
	raw, _ := s.impl.(*portableSocket).conn.SyscallConn() // fails only without a connection
	raw.Control(func(own uintptr) { fd = int(own) })
	return fd
}
