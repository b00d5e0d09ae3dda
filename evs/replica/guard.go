package replica

import (
	"errors"
	"fmt"
	"runtime/debug"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"stampede/internal/replication"
	"stampede/internal/replication/journal"
)

// guard turns a panic of the program's Machine into an error. So it does with a memory fault, which a database causes
// that maps a file that is cut short or cannot be read.
type guard struct{ panicOnFault bool } // the goroutine's earlier setting

func guardMachine() guard { return guard{debug.SetPanicOnFault(true)} }

// end must be deferred.
func (g guard) end(err *error) {
	debug.SetPanicOnFault(g.panicOnFault)
	if value := recover(); value != nil {
		*err = newPanicError(value)
	}
}

// endAt is like end, and adds what s was applying.
func (g guard) endAt(err *error, s *replication.Sessions) {
	debug.SetPanicOnFault(g.panicOnFault)
	if value := recover(); value != nil {
		p := newPanicError(value)
		p.entry, p.command, p.client = s.Place()
		*err = p
	}
}

// panicError is a panic of the Machine. It does not have the bytes of the command, which may be private.
type panicError struct {
	cause   error
	stack   []byte
	entry   uint64 // 0 if no entry was being applied
	command int    // 0 if no command was being applied
	client  uint64
	dir     string // a replica's directory that has the entry, or ""
}

func newPanicError(value any) *panicError {
	cause, _ := value.(error)
	if !errors.Is(cause, errors.ErrUnsupported) { // see Keeper; no other value may pass for an error of the replica
		cause = fmt.Errorf("%v", value)
	}
	return &panicError{cause: cause, stack: debug.Stack()}
}

func (p *panicError) Unwrap() error { return p.cause }

func (p *panicError) Error() string {
	var place string
	switch {
	case p.command > 0:
		place = fmt.Sprintf(", in entry %d, command %d, of client %d", p.entry, p.command, p.client)
	case p.entry > 0:
		place = fmt.Sprintf(", in entry %d, but not in a command", p.entry)
	}
	if p.command > 0 && p.dir != "" {
		place += fmt.Sprintf("; to see it, run: stampede replica log %s --uncommitted --from %d --until %[2]d", shellWord(p.dir), p.entry)
	}
	return fmt.Sprintf("the machine has panicked: %s%s\n%s", quotedIfUnprintable(p.cause.Error()), place, p.stack)
}

// quotedIfUnprintable keeps the text of a panic on one line, and harmless to a terminal. It often repeats a client's command.
func quotedIfUnprintable(text string) string {
	if utf8.ValidString(text) && !strings.ContainsFunc(text, func(r rune) bool { return !unicode.IsPrint(r) }) {
		return text
	}
	return strconv.Quote(text)
}

// shellWord returns a path as one word for a shell.
func shellWord(path string) string {
	isSpecial := func(r rune) bool {
		return !unicode.IsLetter(r) && !unicode.IsDigit(r) && !strings.ContainsRune("/._-", r)
	}
	if !strings.ContainsFunc(path, isSpecial) {
		return path
	}
	return "'" + strings.ReplaceAll(path, "'", `'\''`) + "'"
}

// adviseOnPanic lets the error of a panic say where its command can be read. The other replicas may have committed that
// entry alone, so it waits until this one has it on disk.
func (m *machine) adviseOnPanic(err *error) {
	if p, ok := (*err).(*panicError); ok && p.command > 0 && !m.store.inMemory() && m.awaitDisk() {
		p.dir, _ = journal.Locate(m.store.dir)
	}
}
