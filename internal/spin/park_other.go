//go:build !linux

package spin

import "runtime"

// parker only yields here. Goroutines that wait for the network depend on the runtime's monitor.
type parker struct{}

func (parker) park() { runtime.Gosched() }

func (parker) close() {}

func yieldCPU() {}
