package main

import (
	"io"
	"log/slog"
	"strings"
	"testing"
)

// TestJournalLines: each line in the journal begins with its severity.
func TestJournalLines(t *testing.T) {
	var log strings.Builder
	o := &slog.HandlerOptions{Level: slog.LevelDebug}
	for _, newHandler := range []func(io.Writer) slog.Handler{
		func(to io.Writer) slog.Handler { return slog.NewTextHandler(to, o) },
		func(to io.Writer) slog.Handler { return slog.NewJSONHandler(to, o) },
	} {
		l := slog.New(newJournalHandler(&log, newHandler))
		l.Debug("a")
		l.Info("ERROR")
		l.Warn("c")
		l.With("level", "INFO").WithGroup("g").Error("d", "e", 1)
	}
	want := `<7>level=DEBUG msg=a
<6>level=INFO msg=ERROR
<4>level=WARN msg=c
<3>level=ERROR msg=d level=INFO g.e=1
<7>{"level":"DEBUG","msg":"a"}
<6>{"level":"INFO","msg":"ERROR"}
<4>{"level":"WARN","msg":"c"}
<3>{"level":"ERROR","msg":"d","level":"INFO","g":{"e":1}}
`
	if log.String() != want {
		t.Errorf("%s", &log)
	}
	if got := journalError("a\nb"); got != "<3>a\n<3>b" {
		t.Errorf("%q", got)
	}
}
