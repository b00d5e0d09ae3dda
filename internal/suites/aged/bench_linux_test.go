package aged

import (
	"bytes"
	"os"
	"slices"
	"syscall"
	"testing"
	"time"

	"stampede/evs/replica"
	"stampede/internal/testkit/testenv"
)

func cpuTime() time.Duration {
	var u syscall.Rusage
	syscall.Getrusage(syscall.RUSAGE_SELF, &u)
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// BenchmarkMillionEntries times a start and a catch-up until the replica answers a command, and a restore. The files
// are in the page cache.
func BenchmarkMillionEntries(b *testing.B) {
	s := newRealService(b)
	s.age(1_000_000)
	run := func(name string, operation func()) {
		b.Run(name, func(b *testing.B) {
			parent := s.t
			s.t = b
			defer func() { s.t = parent }()
			began := cpuTime()
			c := costOf(b, func() {
				for b.Loop() {
					operation()
				}
			})
			n := float64(b.N)
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(b.Elapsed().Seconds()/n, "s/op")
			b.ReportMetric((cpuTime()-began).Seconds()/n, "CPU-s/op")
			b.ReportMetric(float64(c.reads)/n, "reads/op")
			b.ReportMetric(float64(c.allocated)/1e6/n, "allocated-MB/op")
		})
	}
	run("start", func() { s.start(1).Close() })
	r := s.start(1)
	var backup bytes.Buffer
	testenv.Must(b, r.Backup(b.Context(), &backup))
	run("restore", func() {
		testenv.Must(s.t, replica.RestoreBackup(bytes.NewReader(backup.Bytes()), s.t.TempDir(), "aged", 1))
	})
	// This comes last, because a replica checks its files some seconds after it has sent its snapshot.
	run("catch-up", func() {
		testenv.Must(s.t, os.RemoveAll(s.dir(2)))
		s.start(2).Close()
	})
}

// BenchmarkCommandsDuringCatchUp times commands at the replica from which another one fetches 300,000 entries.
func BenchmarkCommandsDuringCatchUp(b *testing.B) {
	const entries = 300_000
	s := newRealService(b)
	s.age(entries)
	r := s.start(1)
	var times []time.Duration
	for b.Loop() {
		behind := s.open(2)
		await(b, func() bool {
			began := time.Now()
			s.do(r)
			times = append(times, time.Since(began))
			return behind.Status().Applied >= entries
		})
		behind.Close()
		testenv.Must(b, os.RemoveAll(s.dir(2)))
	}
	slices.Sort(times)
	b.ReportMetric(times[len(times)*9/10].Seconds()*1000, "p90-ms")
	b.ReportMetric(times[len(times)-1].Seconds()*1000, "max-ms")
}
