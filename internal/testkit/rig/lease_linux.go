package rig

import (
	"errors"
	"os"
	"syscall"
	"testing"

	"stampede/internal/testkit/testenv"
)

// BlockWriters creates a file with a lease (fcntl(2)), so that a process that opens it for writing hangs, by default for
// 45 seconds. The function that it returns waits until a process does so.
func BlockWriters(t *testing.T, path string) (await func()) {
	t.Helper()
	f, err := os.OpenFile(path, os.O_CREATE|os.O_RDONLY, 0o600)
	testenv.Must(t, err)
	t.Cleanup(func() { f.Close() })
	if _, _, errno := syscall.Syscall(syscall.SYS_FCNTL, f.Fd(), syscall.F_SETLEASE, syscall.F_RDLCK); errno != 0 {
		t.Skipf("the file system grants no lease: %v", errno)
	}
	return func() {
		t.Helper()
		Await(t, "a writer of "+path, func() error {
			if lease, _, _ := syscall.Syscall(syscall.SYS_FCNTL, f.Fd(), syscall.F_GETLEASE, 0); lease != syscall.F_UNLCK {
				return errors.New("nobody waits for the lease")
			}
			return nil
		})
	}
}
