package evs

import (
	"cmp"
	"log/slog"

	"stampede/internal/logqueue"
)

// logger passes records to Config.Logger, or to slog.Default, without blocking.
type logger struct {
	queue   *logqueue.Handler
	verbose bool // whether the program has set Config.Logger; otherwise it gets only warnings
}

func newLogger(to *slog.Logger) *logger {
	return &logger{logqueue.New(cmp.Or(to, slog.New(logqueue.Default)).Handler()), to != nil}
}

func (l *logger) info(what string, args ...any) {
	if l.verbose {
		slog.New(l.queue).Info(what, args...)
	}
}

func (l *logger) warn(what string, args ...any) { slog.New(l.queue).Warn(what, args...) }

// resolved logs that the subject of a warning is over. A program that gets only warnings gets this as one, too.
func (l *logger) resolved(what string, args ...any) {
	if l.verbose {
		l.info(what, args...)
	} else {
		l.warn(what, args...)
	}
}
