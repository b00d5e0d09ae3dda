package main

import (
	"stampede/evs"
	"stampede/internal/friend"
)

// chooseImplicitKey decides who can join a daemon that has neither a key nor insecure, and so stays on loopback:
//
//	with --dev                        the processors of its user
//	without port, peers or multicast  nobody
//	otherwise                         all users, because the daemons of such a cluster may run under several accounts and versions
func chooseImplicitKey(c *evs.Config, dev bool) {
	if dev || c.KeyFile != "" || c.Secret != nil || c.Insecure {
		return
	}
	expectsOthers := c.Bind.Port() != 0 || c.Multicast.IsValid() || len(c.Peers)+len(c.PeerNames)+len(c.Links) > 0
	friend.Field(c).InClear = expectsOthers
	friend.Field(c).Alone = !expectsOthers
}

// warnOfOtherUsers says so if chooseImplicitKey has left the daemon open to all users.
func (s *service) warnOfOtherUsers(c *evs.Config) {
	if friend.Field(c).InClear {
		s.logger.Warn("without a key, every user of this machine can join the cluster and read its messages: " +
			"make one with stampede keygen, and set key on all daemons")
	}
}
