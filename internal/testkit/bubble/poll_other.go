//go:build !unix

package bubble

// poll finds nothing on systems that cannot run a daemon.
func poll(...waiter) []int { return nil }
