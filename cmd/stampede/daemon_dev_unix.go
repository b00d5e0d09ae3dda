//go:build unix

package main

import (
	"os"
	"syscall"
)

// lockShared waits for a shared lock on a directory. If the directory cannot be locked at all, it does nothing.
func lockShared(dir string) (unlock func()) {
	f, err := os.Open(dir)
	if err != nil {
		return func() {}
	}
	for syscall.Flock(int(f.Fd()), syscall.LOCK_SH) == syscall.EINTR {
	}
	return func() { f.Close() }
}

// tryExclusively calls change with an exclusive lock on a directory, unless somebody else has a lock on it.
func tryExclusively(dir string, change func()) {
	f, err := os.Open(dir)
	if err != nil {
		return
	}
	defer f.Close()
	if syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB) != syscall.EWOULDBLOCK {
		change()
	}
}
