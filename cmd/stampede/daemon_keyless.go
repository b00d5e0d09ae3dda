package main

import (
	"stampede/evs"
	"stampede/internal/friend"
)

// A daemon that has neither a key nor insecure stays on loopback, and encrypts with the key of its user, as every such
// processor does. If it expects no others, the key of its process is enough, so it needs no writable directory.

// userKey is the name under which a reload reports that the daemon needs the other of these two keys.
const userKey = "the key of the user"

func isKeyless(c *evs.Config) bool { return c.KeyFile == "" && c.Secret == nil && !c.Insecure }

// expectsOthers reports whether a processor looks for others, or listens at a port that they can list.
func expectsOthers(c *evs.Config) bool {
	return c.Bind.Port() != 0 || c.Multicast.IsValid() || len(c.Peers)+len(c.PeerNames)+len(c.Links) > 0
}

// chooseImplicitKey chooses between the key of the user and that of the process.
func chooseImplicitKey(c *evs.Config) {
	friend.Field(c).Alone = isKeyless(c) && !expectsOthers(c)
}
