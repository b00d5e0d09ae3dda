package journal

import (
	"cmp"
	"io"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// syncData makes the data of f durable, but not its timestamps.
func syncData(f *os.File) error { return withDescriptor(f, syscall.Fdatasync) }

// maxVector is IOV_MAX, the most parts that one system call takes.
const maxVector = 1024

func (f osFile) writeVector(parts [][]byte, offset int64) (n int, err error) {
	err = withDescriptor(f.File, func(fd int) (err error) {
		n, err = unix.Pwritev(fd, parts[:min(len(parts), maxVector)], offset)
		return err
	})
	if err != nil || n == 0 {
		return 0, &os.PathError{Op: "write", Path: f.Name(), Err: cmp.Or(err, io.ErrShortWrite)}
	}
	return n, nil
}

// withDescriptor makes a system call for f, and repeats it if a signal interrupts it.
func withDescriptor(f *os.File, call func(fd int) error) error {
	conn, err := f.SyscallConn()
	if err != nil {
		return err
	}
	closed := conn.Control(func(fd uintptr) { // unlike f.Fd, this is safe beside Close
		for err = syscall.EINTR; err == syscall.EINTR; {
			err = call(int(fd))
		}
	})
	return cmp.Or(closed, err)
}

// identify returns the ID of the file at path, or false if it cannot tell.
//
// Unlike os.Stat, it does not ask for the timestamps. From Linux 6.13 on, asking makes the next write store a more
// exact time, so each record would also change the inode.
func identify(path string) (id fileID, ok bool) {
	var s unix.Statx_t
	if unix.Statx(unix.AT_FDCWD, path, 0, unix.STATX_INO, &s) != nil || s.Mask&unix.STATX_INO == 0 {
		return fileID{}, false
	}
	return fileID{unix.Mkdev(s.Dev_major, s.Dev_minor), s.Ino}, true
}

func (f osFile) isExclusive() bool {
	if named, err := os.Lstat(f.Name()); err != nil || !named.Mode().IsRegular() {
		return false
	}
	private, _ := sharing(f.File, 1)
	return private
}

// sharing reports whether a file is open only as f, or else whether any process has it open, too. Both are false if it
// has more than so many names, such as a hard link that an operator has made, or if the file system cannot tell.
func sharing(f *os.File, names uint64) (private, open bool) {
	var s unix.Stat_t
	if unix.Fstat(int(f.Fd()), &s) != nil || uint64(s.Nlink) > names {
		return false, false
	}
	_, err := unix.FcntlInt(f.Fd(), unix.F_SETLEASE, unix.F_WRLCK) // granted only to the sole opener
	unix.FcntlInt(f.Fd(), unix.F_SETLEASE, unix.F_UNLCK)
	return err == nil, err == unix.EAGAIN
}
