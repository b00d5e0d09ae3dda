//go:build !linux

package evs

import "errors"

func checkCPUs(cpus []int) error {
	if len(cpus) > 0 {
		return errors.New("it is supported on Linux only")
	}
	return nil
}

func pin([]int) (unpin func(), err error) { return func() {}, nil }
