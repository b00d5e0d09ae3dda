//go:build !linux

package crashnotice

import "errors"

var errUnsupported = errors.New("it needs Linux")

// Child cannot be started on this system.
type Child struct{}

// Start returns an error.
func Start() (*Child, error) { return nil, errUnsupported }

// Update returns an error.
func (*Child) Update(Notice) error { return errUnsupported }

// Stop does nothing.
func (*Child) Stop() {}

// Wait does nothing.
func (*Child) Wait() {}

// RunIfChild does nothing.
func RunIfChild() {}
