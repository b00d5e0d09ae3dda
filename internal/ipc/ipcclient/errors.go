package ipcclient

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"slices"
	"strings"
	"syscall"

	"stampede/internal/ipc"
)

// The errors that a daemon can report. Package evs has the same values, and documents them.
var (
	ErrQueueFull           = errors.New("evs: the send queue is full, try again later")
	ErrWouldBlock          = errors.New("evs: the call would wait for ever, because this handle's events are not received: receive events, then try again")
	ErrTooLarge            = errors.New("evs: the message is too long")
	ErrNotJoined           = errors.New("evs: the handle has not joined a group: call Join first, or name the groups with McastGroups")
	ErrTooManyGroups       = errors.New("evs: too many groups")
	ErrGuarantee           = errors.New("evs: the guarantee is not one of Unordered, FIFO, Agreed and Safe")
	ErrClosed        error = errClosed{}
	ErrSlow                = errors.New("evs: the handle was closed, because its events were not received")
	ErrDisconnected        = errors.New("evs: disconnected by an operator")
	ErrDenied              = fs.ErrPermission
	ErrVersion             = errors.New("evs: the daemon speaks another version of the protocol")
)

type errClosed struct{}

func (errClosed) Error() string { return "evs: closed" }

func (errClosed) Is(target error) bool { return target == net.ErrClosed }

// Ended returns the error of a processor, handle or connection that has ended for a reason. It has the text
// of the reason, and matches both the reason and ErrClosed.
func Ended(reason error) error { return endError{reason} }

type endError struct{ reason error }

func (e endError) Error() string   { return e.reason.Error() }
func (e endError) Unwrap() []error { return []error{e.reason, ErrClosed} }

var (
	errDaemonEnded    error = endError{errors.New("evs: the daemon has ended")}
	errDaemonVanished       = fmt.Errorf("%w without notice, so its last events and messages may be lost: %w", errDaemonEnded, io.ErrUnexpectedEOF)
	errNoDaemon             = errors.New("evs: no daemon listens")
	errDaemonFull           = errors.New("evs: daemon: too many clients")
)

// lateError is the end of Dial's deadline at a daemon that starts or hangs. A deadline that had passed before the call is
// no such error, so it ends a loop around Temporary.
type lateError struct{ error }

func (e lateError) Unwrap() []error { return []error{e.error, errNoDaemon} }

// unanswered returns the error of Dial for one that has ended its wait for the daemon.
func unanswered(err error) error {
	if errors.Is(err, context.DeadlineExceeded) {
		return lateError{err}
	}
	return err
}

// errUntaken is the error of Close if the daemon may not have all messages that were sent.
var errUntaken error = endError{errors.New("evs: messages may be lost: the daemon has ended or hangs, and has not confirmed all of them")}

// lossError returns errUntaken for a connection that has ended for a cause. A program that only sends may not have heard yet
// that it is to stay away, so the error then says that, too.
func lossError(cause error) error {
	if isExpulsion(cause) {
		return fmt.Errorf("evs: messages may be lost: %w", cause)
	}
	return errUntaken
}

// isExpulsion reports whether an operator wants the program to stay away.
func isExpulsion(err error) bool { return errors.Is(err, ErrDisconnected) || errors.Is(err, ErrDenied) }

// Temporary is evs.Temporary. In a list of errors, as from errors.Join, an expulsion outweighs the others.
func Temporary(err error) bool {
	temporary := []error{errNoDaemon, errDaemonEnded, errDaemonFull, errUntaken, ErrSlow}
	return !isExpulsion(err) && slices.ContainsFunc(temporary, func(kind error) bool { return errors.Is(err, kind) })
}

var statusErrors = map[ipc.Status]error{
	ipc.StatusQueueFull:     ErrQueueFull,
	ipc.StatusTooLarge:      ErrTooLarge,
	ipc.StatusNotJoined:     ErrNotJoined,
	ipc.StatusTooManyGroups: ErrTooManyGroups,
	ipc.StatusBadGuarantee:  ErrGuarantee,
	ipc.StatusClosed:        errDaemonEnded,
	ipc.StatusSlow:          ErrSlow,
	ipc.StatusDenied:        ErrDenied,
	ipc.StatusBadVersion:    ErrVersion,
	ipc.StatusWouldBlock:    ErrWouldBlock,

	ipc.StatusDisconnected:   ErrDisconnected,
	ipc.StatusTooManyClients: errDaemonFull,
}

// daemonError returns the error for the status of an answer.
func daemonError(s ipc.Status, text []byte) error {
	if s == ipc.StatusOK {
		return nil
	}
	if err := statusErrors[s]; err != nil {
		return withDetails(err, text)
	}
	return fmt.Errorf("evs: daemon: %v: %s", s, text)
}

// withDetails adds the daemon's words to an error, without those that the error has already.
func withDetails(err error, text []byte) error {
	const prefix = "evs: "
	details := strings.TrimPrefix(string(text), prefix)
	details = strings.TrimPrefix(strings.TrimPrefix(details, strings.TrimPrefix(err.Error(), prefix)), ": ")
	if details == "" {
		return err
	}
	return fmt.Errorf("%w: %s", err, details)
}

// answerError returns the handle's error for one from reading an answer.
func answerError(err error) error {
	if isHangUp(err) {
		return errDaemonEnded
	}
	return fmt.Errorf("evs: daemon: %w", err)
}

// isHangUp reports whether a read has failed because the daemon has closed the socket.
func isHangUp(err error) bool {
	return errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, syscall.ECONNRESET)
}
