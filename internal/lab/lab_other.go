//go:build !linux

package lab

import (
	"context"
	"fmt"
)

// NewWithLinks fails: network namespaces are Linux's.
func NewWithLinks(context.Context, int, int) (*Lab, error) {
	return nil, fmt.Errorf("lab: %w: network namespaces are Linux's", ErrUnsupported)
}

// Close does nothing.
func (l *Lab) Close() error { return nil }

// Enter fails, as New does.
func (h *Host) Enter(func()) error { return ErrUnsupported }
