// Package backoff computes pauses that grow while something fails again and again.
package backoff

// Grow returns the pause that follows pause: several times as long, at least first, and at most
// longest. A pause of 0 starts over.
func Grow[T ~int64](pause, times, first, longest T) T {
	return min(max(times*pause, first), longest)
}
