//go:build !amd64

package prefetch

// Bytes does nothing.
func Bytes(b []byte) {}
