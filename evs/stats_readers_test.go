package evs

import (
	"context"
	"log/slog"
	"testing"
	"time"

	"stampede/internal/testkit/testenv"
)

// BenchmarkReaderScan is the time of one scan of 1,000 busy handles. The loop makes ten in a second.
func BenchmarkReaderScan(b *testing.B) {
	const handles = 1000
	addresses := testenv.FreePorts(b, "127.0.0.1", 1)
	p, err := New(Config{ID: 1, Bind: addresses[0], Peers: addresses, Limits: Limits{HistoryBytes: 8 << 20}, Logger: slog.New(slog.DiscardHandler)})
	testenv.Must(b, err)
	defer p.Close()
	testenv.Must(b, p.Start(b.Context()))
	group := []Group{GroupNamed("feed")}
	var h *Handle
	for range handles {
		h, err = p.Handle(HandleOptions{WhenFull: OverflowBlock})
		testenv.Must(b, err)
		testenv.Must(b, h.Join(b.Context(), group...))
	}
	scan := func(b *testing.B) {
		p.turn.call(context.Background(), func(l *loop) {
			r := newReaderScan()
			for b.Loop() {
				r.update(r.scannedAt+readerScanInterval, l.core.Session(), l.fanout.busy, l.released, l.reports.board)
			}
			b.ReportMetric(float64(len(l.fanout.busy)), "busy")
			b.ReportMetric(float64(len(r.slow)), "slow")
		})
	}
	message := make([]byte, 20_000)
	_, err = h.McastConfirmed(b.Context(), Agreed, group, message)
	testenv.Must(b, err)
	b.Run("nobody waits", scan)

	sender, err := p.Handle(HandleOptions{})
	testenv.Must(b, err)
	go func() {
		for sender.McastGroups(b.Context(), Agreed, group, message) == nil {
		}
	}()
	for len(p.Stats().SlowReaders) == 0 {
		time.Sleep(100 * time.Millisecond)
	}
	b.Run("all are slow", scan)
}
