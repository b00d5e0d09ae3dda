package replica

import (
	"context"
	"encoding/binary"
	"io"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"stampede/evs"
	"stampede/internal/replication/journal"
	"stampede/internal/testkit/testenv"
)

// tally is a Stepper that only counts its commands.
type tally struct{ commands int64 }

func (m *tally) Apply([]byte) []byte        { return nil }
func (m *tally) Snapshot(w io.Writer) error { return binary.Write(w, binary.LittleEndian, m.commands) }
func (m *tally) Restore(r io.Reader) error  { return binary.Read(r, binary.LittleEndian, &m.commands) }

func (m *tally) Step(s *Step, _ []byte) []byte {
	if s.Cause == Command {
		m.commands++
	}
	return nil
}

// openTally opens a sole voter. Without an archive, it takes no snapshots.
func openTally(t testing.TB, h *evs.Handle, m *tally, dir, archive string) *Replica {
	o := Options{
		Name: "tally", Voters: []evs.ProcessorID{1}, Dir: dir, MinVersion: 1, MaxVersion: 1, LogBytes: 1 << 40,
		Archive: archive, ArchiveBytes: 1 << 40, Logger: slog.New(slog.DiscardHandler),
	}
	if archive != "" {
		o.LogBytes = 8 << 20
	}
	r, err := Open(t.Context(), h, m, o)
	testenv.Must(t, err)
	r.machine.queue.saving.Store(archive == "") // This prevents the snapshot after the switch to version 1.
	return r
}

// fillDirectory leaves a log with commands of 64 bytes from many callers.
func fillDirectory(t testing.TB, h *evs.Handle, dir, archive string, commands int) {
	const callers = 1000
	r := openTally(t, h, new(tally), dir, archive)
	defer r.Close()
	var running sync.WaitGroup
	for range callers {
		running.Go(func() {
			command := make([]byte, 64)
			for range commands / callers {
				if _, err := r.Do(t.Context(), command); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	running.Wait()
	if archive != "" {
		testenv.Must(t, r.Snapshot(t.Context()))
	}
}

// The rate at which the same log is applied by Replay, and by a replica's start:
//
//	go test ./evs/replica -run - -bench Replay
func BenchmarkReplay(b *testing.B) {
	testenv.Real(b)
	const commands = 2_000_000
	p, err := evs.New(evs.Config{ID: 1, Bind: netip.MustParseAddrPort("127.0.0.1:0")})
	testenv.Must(b, err)
	defer p.Close()
	testenv.Must(b, p.Start(context.Background()))
	handle := func() *evs.Handle {
		h, err := p.Handle(evs.HandleOptions{})
		testenv.Must(b, err)
		return h
	}
	dir, backup := b.TempDir(), filepath.Join(b.TempDir(), "backup")
	archive := b.TempDir()
	fillDirectory(b, handle(), b.TempDir(), archive, commands)
	fillDirectory(b, handle(), dir, "", commands)
	f, err := os.Create(backup)
	testenv.Must(b, err)
	testenv.Must(b, journal.BackUpDirectory(f, dir))
	testenv.Must(b, f.Close())

	measure := func(name string, apply func(*testing.B, *tally)) {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				m := new(tally)
				apply(b, m)
				if m.commands != commands {
					b.Fatalf("%d commands were applied", m.commands)
				}
			}
			b.ReportMetric(float64(b.N)*commands/b.Elapsed().Seconds(), "commands/s")
		})
	}
	replay := func(path string) func(*testing.B, *tally) {
		return func(b *testing.B, m *tally) {
			_, err := Replay(b.Context(), m, ReplayOptions{MinVersion: 1, MaxVersion: 1}, path)
			testenv.Must(b, err)
		}
	}
	measure("directory", replay(dir))
	measure("archive", replay(archive))
	measure("backup", replay(backup))
	measure("start", func(b *testing.B, m *tally) {
		r := openTally(b, handle(), m, dir, "")
		testenv.Must(b, r.Read(b.Context(), func() {}))
		b.StopTimer()
		r.Close()
		b.StartTimer()
	})
}
