package replica

import (
	"context"
	"errors"
	"fmt"

	"stampede/internal/replication/journal"
)

// source is a journal.Source whose file is open only while it is needed, because an archive can have very many.
type source struct {
	*journal.Source
	isOpen, isChecked bool
	ahead             chan checkedBackup // gets the result of checkAhead; nil if none is expected
	lastEpoch         uint64             // epoch of the last entry; set when all entries have been read
}

// checkedBackup is a backup that is open and sound, or an error.
type checkedBackup struct {
	*journal.Source
	err error
}

// checkAhead begins to check a backup on another goroutine. The checksum takes about as long as a fast Machine.
func (s *source) checkAhead(ctx context.Context) {
	if s.isOpen || s.isChecked || s.ahead != nil {
		return
	}
	result, listed := make(chan checkedBackup, 1), s.Source
	s.ahead = result
	go func() { result <- reopen(ctx, listed) }()
}

// reopen opens and checks a backup of which only the header has been read.
func reopen(ctx context.Context, listed *journal.Source) checkedBackup {
	s, err := journal.OpenSource(listed.Path)
	if err != nil {
		return checkedBackup{err: pathError{err}}
	}
	err = s.Check(ctx)
	if err == nil && (s.Lineage != listed.Lineage || s.Snapshot.Index != listed.Snapshot.Index) {
		err = errors.New("it was replaced while it was read: try again")
	}
	if err != nil {
		s.Close()
		return checkedBackup{err: err}
	}
	return checkedBackup{Source: s}
}

// check opens s if need be, and compares its checksums once.
func (s *source) check(ctx context.Context) (err error) {
	switch {
	case s.isChecked:
	case s.isOpen:
		err = s.Check(ctx)
	default:
		s.checkAhead(ctx)
		err = s.awaitCheck()
	}
	s.isChecked = err == nil
	return s.explain(err)
}

// awaitCheck takes the result of checkAhead.
func (s *source) awaitCheck() error {
	checked := <-s.ahead
	s.ahead = nil
	if checked.err == nil {
		s.Source = checked.Source
		s.isOpen = true
	}
	return checked.err
}

func (s *source) close() {
	if s.ahead != nil {
		s.awaitCheck()
	}
	if s.isOpen {
		s.Close()
		s.isOpen = false
	}
}

// pathError is an error that names its source.
type pathError struct{ error }

func (e pathError) Unwrap() error { return e.error }

// explain adds the path to an error, unless it is nil, or concerns another source.
func (s *source) explain(err error) error {
	if _, isNamed := err.(pathError); isNamed || err == nil {
		return err
	}
	return pathError{fmt.Errorf("%s: %w", s.Path, err)}
}
