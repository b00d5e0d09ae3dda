//go:build !linux

package worker

// pin does nothing: only Linux can pin threads.
func pin(*Assignment) ([]int, error) { return nil, nil }
