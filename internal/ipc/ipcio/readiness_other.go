//go:build !linux

package ipcio

import (
	"errors"
	"syscall"
)

// Readiness exists on Linux only.
type Readiness struct{}

func NewReadiness() (*Readiness, error)                  { return nil, errors.ErrUnsupported }
func (*Readiness) Raise()                                {}
func (*Readiness) Lower()                                {}
func (*Readiness) SyscallConn() (syscall.RawConn, error) { return nil, errors.ErrUnsupported }
