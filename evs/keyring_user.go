package evs

import (
	"stampede/internal/friend"
	"stampede/internal/keyfile"
	"stampede/internal/protocol/core"
	"stampede/internal/protocol/seal"
)

// A processor without a key and without Config.Insecure stays on loopback, which every user of the machine can reach.
// So it encrypts with an implicit key: that of its user, or else that of its process. Unlike Config.KeyFile, this key
// changes no default address, and cannot be rotated.

// hasImplicitKey reports whether the processor encrypts although it was given no key. A simulated network has no other users.
func (c *Config) hasImplicitKey() bool {
	if c.sealed() || c.Insecure || friend.Field(c).InClear {
		return false
	}
	_, isSocket := c.Network.(hostNetwork)
	return c.Network == nil || isSocket || c.Network.Info().Interface != ""
}

// encrypts reports whether the processor has a key of either kind.
func (c *Config) encrypts() bool { return c.sealed() || c.hasImplicitKey() }

// implicitKey returns the key of a processor for which hasImplicitKey is true.
func implicitKey(c *Config, log *logger) seal.Key {
	if friend.Field(c).Alone {
		return keyfile.ForProcess()
	}
	key, err := keyfile.ForUser()
	if err != nil {
		log.warn("only processors of this process can join this one, because the key of its user is not available: "+
			"set XDG_RUNTIME_DIR to a directory of this user, or "+core.ImplicitKeyCure, "error", err)
		return keyfile.ForProcess()
	}
	return key
}
