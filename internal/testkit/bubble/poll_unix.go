//go:build unix

package bubble

import "golang.org/x/sys/unix"

// poll returns the indexes of the waiters whose descriptors are ready or closed. It does not block.
func poll(waiters ...waiter) (ready []int) {
	fds := make([]unix.PollFd, len(waiters))
	for i, w := range waiters {
		fds[i] = unix.PollFd{Fd: int32(w.fd), Events: unix.POLLIN}
		if w.direction == writing {
			fds[i].Events = unix.POLLOUT
		}
	}
	for err := error(unix.EINTR); err == unix.EINTR; {
		_, err = unix.Poll(fds, 0)
	}
	for i := range fds {
		if fds[i].Revents != 0 {
			ready = append(ready, i)
		}
	}
	return ready
}
