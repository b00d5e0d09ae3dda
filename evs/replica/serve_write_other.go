//go:build !unix

package replica

import "syscall"

// writeReady writes nothing, because these systems have no write that does not wait.
func writeReady(syscall.RawConn, []byte) int { return 0 }
