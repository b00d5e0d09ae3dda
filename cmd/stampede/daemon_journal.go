package main

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"log/slog"
	"strings"
	"sync"
	"time"

	"github.com/coreos/go-systemd/v22/journal"
)

// The journal of systemd reads the severity of a line from its beginning: <3> is an error, <4> a
// warning (sd-daemon(3)). So `journalctl -p warning` finds them.

// inJournal reports whether standard error goes to the journal.
func inJournal() bool {
	is, err := journal.StderrIsJournalStream()
	return is && err == nil
}

// journalHandler puts the severity before each line of another slog.Handler, which writes to line.
type journalHandler struct {
	slog.Handler
	*journalOutput
}

type journalOutput struct {
	mu   sync.Mutex
	line bytes.Buffer
	to   io.Writer
}

// newJournalHandler returns a journalHandler for the handler that newHandler returns.
func newJournalHandler(to io.Writer, newHandler func(io.Writer) slog.Handler) slog.Handler {
	o := &journalOutput{to: to}
	return journalHandler{newHandler(&o.line), o}
}

func (h journalHandler) Handle(ctx context.Context, r slog.Record) error {
	severity := journal.PriDebug
	switch {
	case r.Level >= slog.LevelError:
		severity = journal.PriErr
	case r.Level >= slog.LevelWarn:
		severity = journal.PriWarning
	case r.Level >= slog.LevelInfo:
		severity = journal.PriInfo
	}
	r.Time = time.Time{} // not written: the journal adds it itself
	h.mu.Lock()
	defer h.mu.Unlock()
	h.line.Reset()
	fmt.Fprintf(&h.line, "<%d>", severity)
	if err := h.Handler.Handle(ctx, r); err != nil {
		return err
	}
	_, err := h.line.WriteTo(h.to)
	return err
}

func (h journalHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return journalHandler{h.Handler.WithAttrs(attrs), h.journalOutput}
}

func (h journalHandler) WithGroup(name string) slog.Handler {
	return journalHandler{h.Handler.WithGroup(name), h.journalOutput}
}

// journalError returns the lines of an error for the journal.
func journalError(text string) string { return "<3>" + strings.ReplaceAll(text, "\n", "\n<3>") }
