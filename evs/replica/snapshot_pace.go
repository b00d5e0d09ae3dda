package replica

import (
	"io"
	"slices"
	"time"
)

// syncWriter is a file that is written from its beginning to its end.
type syncWriter interface {
	io.Writer
	Sync() error
}

// pacedWriter writes the snapshot of a Freezer, while commands are answered. A sync of the log waits for all data that
// the disk has been given before, so the snapshot is synced in small steps, with a rest after each. That must not let
// the log grow much, which is kept on disk until the snapshot is complete: while it grows by more than a quarter of
// what is written here, the snapshot is written at full speed. The files of the archive are written in the same way.
type pacedWriter struct {
	m      *machine
	file   syncWriter
	logged int64 // machine.logged after the last step
	debt   int64 // bytes to write at full speed before the next rest
}

const (
	paceBytes = 1 << 20 // length of a step
	// restFactor is the ratio of a rest to its step. It leaves time for the logs even if three replicas share a disk.
	restFactor = 3
	maxRest    = 100 * time.Millisecond
	// maxDebt limits how long the snapshot hurries after a burst of commands.
	maxDebt = 16 << 20
)

func (w *pacedWriter) Write(b []byte) (written int, err error) {
	for step := range slices.Chunk(b, paceBytes) {
		began := time.Now()
		n, err := w.file.Write(step)
		if written += n; err != nil {
			return written, err
		}
		if !w.mayRest(n) {
			continue
		}
		if err := w.file.Sync(); err != nil {
			return written, err
		}
		select {
		case <-time.After(min(restFactor*time.Since(began), maxRest)):
		case <-w.m.stopped.Done():
			return written, w.m.stopped.Err()
		}
	}
	return written, nil
}

// mayRest accounts for a step of n bytes, and reports whether the snapshot is ahead of the log.
func (w *pacedWriter) mayRest(n int) bool {
	logged := w.m.logged.Load()
	w.debt = min(max(0, w.debt+4*(logged-w.logged)-int64(n)), maxDebt)
	w.logged = logged
	return w.debt == 0 && !w.m.stop.Load() && !w.m.origin.views.awaitedFor(0)
}
