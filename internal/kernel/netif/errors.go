package netif

import (
	"errors"
	"os"
	"syscall"
)

// ErrWrongInterface ends a processor whose socket is on an interface that does not lead to its peers. A new processor
// with the same settings chooses the right one.
var ErrWrongInterface = errors.New("wrong interface")

// Unanswered reports whether an error of this package means that the kernel could not be asked, for example for
// lack of a free descriptor. Such an error says nothing about the host.
func Unanswered(err error) bool {
	_, callFailed := errors.AsType[*os.SyscallError](err)
	return callFailed || errors.Is(err, syscall.ENOMEM) || errors.Is(err, syscall.ENOBUFS)
}
