//go:build unix

package journal

import (
	"errors"
	"os"
	"syscall"
)

func tryLock(f *os.File, exclusive bool) error {
	how := syscall.LOCK_SH
	if exclusive {
		how = syscall.LOCK_EX
	}
	err := syscall.Flock(int(f.Fd()), how|syscall.LOCK_NB)
	if errors.Is(err, syscall.EWOULDBLOCK) {
		return errLocked
	}
	return err
}

func unlock(f *os.File) { syscall.Flock(int(f.Fd()), syscall.LOCK_UN) }

// inheritOwner gives a new file to the owner of its directory, if root has made it. An operator changes the directory of a service with
// stampede replica override, and the service may run as another user. A service that runs as root in a container may not be allowed to
// do this, and does not need it.
func inheritOwner(f *os.File, directory string) {
	if os.Geteuid() != 0 {
		return
	}
	if info, err := os.Stat(directory); err == nil {
		if s, ok := info.Sys().(*syscall.Stat_t); ok && s.Uid != 0 {
			f.Chown(int(s.Uid), int(s.Gid))
		}
	}
}

func syncDirectory(path string) error {
	d, err := os.Open(path)
	if err != nil {
		return err
	}
	defer d.Close()
	return d.Sync()
}
