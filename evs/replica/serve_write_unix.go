//go:build unix

package replica

import "syscall"

// writeReady writes as much of b as a socket takes without waiting. An error shows at the next ordinary write.
func writeReady(socket syscall.RawConn, b []byte) (n int) {
	socket.Write(func(fd uintptr) bool {
		n, _ = syscall.Write(int(fd), b)
		return true
	})
	return max(n, 0)
}
