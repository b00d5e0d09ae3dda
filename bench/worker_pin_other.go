//go:build !linux

package bench

// pin does nothing: only Linux can pin threads.
func pin(*assignment) ([]int, error) { return nil, nil }
