package udpcost

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"testing"
	"time"
)

// The stream whose latency is measured has a datagram every streamInterval, which is 50,000 a second.
const (
	streamInterval  = 20 * time.Microsecond
	streamDatagrams = 15_000
)

// ReportLatency reports for each way the median time from sending a datagram to receiving it, in a dense one-way stream.
// Both ends are goroutines of this process. The sender spins between its datagrams, so the figures need two free cores.
func ReportLatency(b *testing.B, ways ...Way) {
	medians := make([][]float64, len(ways))
	for b.Loop() {
		for i, w := range ways {
			latencies, err := timeStream(w, streamDatagrams)
			if err != nil {
				b.Fatalf("%s: %v", w.Name, err)
			}
			medians[i] = append(medians[i], median(latencies))
		}
	}
	b.ReportMetric(0, "ns/op") // hides it
	for i, w := range ways {
		b.ReportMetric(median(medians[i]), w.Name+"-p50-us")
	}
}

// timeStream sends and checks count datagrams, and returns the latency of each in µs.
func timeStream(w Way, count int) ([]float64, error) {
	from, err := w.Open()
	if err != nil {
		return nil, err
	}
	defer from.Close()
	to, err := w.Open()
	if err != nil {
		return nil, err
	}
	defer to.Close()
	defer time.AfterFunc(roundTimeout, func() { to.Close() }).Stop()

	c := newChecker(Equal)
	latencies := make([]float64, 0, count)
	began := time.Now()
	take := func(d []byte) {
		c.check(d)
		if c.err == nil {
			sentAt := time.Duration(binary.LittleEndian.Uint64(d[8:]))
			latencies = append(latencies, float64(time.Since(began)-sentAt)/1e3)
		}
	}
	sent := make(chan error, 1)
	go func() { sent <- sendStream(from, to.Local(), c.load, count, began) }()
	for len(latencies) < count && err == nil && c.err == nil {
		err = to.Receive(take)
	}
	if err != nil {
		err = fmt.Errorf("%d of %d datagrams have arrived: %w", len(latencies), count, err)
	}
	return latencies, errors.Join(<-sent, c.err, err)
}

// sendStream sends each datagram alone. In place of the number of all datagrams, its header has the time since began.
// A sender that was held up does not catch up, because a burst would be timed as a queue.
func sendStream(e Endpoint, to netip.AddrPort, l *load, count int, began time.Time) error {
	one := []Datagram{{Header: make([]byte, headerBytes)}}
	var due time.Duration
	for number := range uint64(count) {
		now := time.Since(began)
		for now < due {
			now = time.Since(began)
		}
		due = max(due+streamInterval, now)
		l.fill(one, number, uint64(now))
		if err := e.Send(to, one); err != nil {
			return err
		}
	}
	return nil
}
