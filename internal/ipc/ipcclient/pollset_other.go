//go:build !linux

package ipcclient

import (
	"errors"
	"syscall"
)

type pollset struct{}

func (c *Conn) updatePollset() {}

// SyscallConn returns a descriptor that is readable while there are events, and after Close. Linux only.
func (c *Conn) SyscallConn() (syscall.RawConn, error) { return nil, errors.ErrUnsupported }
