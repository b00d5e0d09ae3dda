package hosts

import (
	"errors"
	"os"
	"os/exec"
	"syscall"

	"golang.org/x/sys/unix"
)

// own makes the process end with this one, and keeps a terminal's Ctrl-C from it:
// the program that started the process ends it.
//
// The kernel sends Pdeathsig when the thread ends that started the process. The Go
// runtime keeps its threads, except for those to which a goroutine was locked
// when it ended.
func own(cmd *exec.Cmd) {
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
}

// signal sends a signal to the process. os.Kill goes to its children too.
func signal(p *os.Process, s os.Signal) error {
	err := p.Signal(s)
	if s == os.Kill && err == nil {
		syscall.Kill(-p.Pid, syscall.SIGKILL) // an error means that no child is left
	}
	return err
}

// memoryFile returns a file without a name. If the sysctl vm.memfd_noexec is 2, it cannot be a
// program, and the error is syscall.EACCES.
func memoryFile(program bool) (*os.File, error) {
	flags := unix.MFD_CLOEXEC
	if program {
		flags |= unix.MFD_EXEC
	}
	fd, err := unix.MemfdCreate("stampede", flags)
	if program && errors.Is(err, unix.EINVAL) { // before Linux 6.3 all can be programs
		fd, err = unix.MemfdCreate("stampede", unix.MFD_CLOEXEC)
	}
	if err != nil {
		return nil, os.NewSyscallError("memfd_create", err)
	}
	return os.NewFile(uintptr(fd), "stampede"), nil
}
