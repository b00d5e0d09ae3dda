package sock

import (
	"net/netip"
	"runtime"
	"slices"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"stampede/batch"
)

// BenchmarkRaw compares Raw sockets with Native ones between two hosts of a lab. One thread
// sends at one host and receives at the other, so that its processor time has the whole way
// through both kernels. Blocks of the two kinds take turns. The figure native/raw is the
// median of their ratios: above 1, Raw needs less time. For round trips, a block's time is the
// median of single ones by the clock, which other programs hardly disturb.
func BenchmarkRaw(b *testing.B) {
	for _, c := range []struct {
		name          string
		trains, count int
		datagramBytes int
		roundTrip     bool
	}{
		{name: "trains", trains: 4, count: 44, datagramBytes: 1472},
		{name: "lone", trains: 32, count: 1, datagramBytes: 100},
		{name: "roundtrip", trains: 1, count: 1, datagramBytes: 100, roundTrip: true},
	} {
		b.Run(c.name, func(b *testing.B) {
			l := newLab(b, 2)
			pairs := map[Kind][2]*Socket{}
			for i, k := range []Kind{Native, Raw} {
				conf := rawConfig(k)
				conf.Group = netip.AddrPortFrom(rawGroup.Addr(), rawGroup.Port()+uint16(i))
				conf.NoLoopback, conf.Wait = true, Spin
				pairs[k] = [2]*Socket{openAt(b, &l.Hosts[0], conf), openAt(b, &l.Hosts[1], conf)}
			}
			mustBeRaw(b, pairs[Raw][0])
			var burst batch.SendBatch
			for i := range c.trains {
				for _, d := range run(c.count, c.datagramBytes, 0) {
					if c.count == 1 { // one address each time, so that they do not become a train
						d.Bytes = d.Bytes[:len(d.Bytes)-c.trains+i+1]
					}
					burst.Add(everyone, d)
				}
			}
			runtime.LockOSThread()
			defer runtime.UnlockOSThread()
			block := func(k Kind) time.Duration {
				p, in := pairs[k], make([]batch.Received, 256)
				if c.roundTrip {
					return medianRoundTrip(b, p, &burst, in)
				}
				start := processorTime()
				for range 200 {
					exchange(b, p[0], p[1], &burst, c.trains*c.count, in)
				}
				return processorTime() - start
			}
			block(Native)
			block(Raw)
			var ratios []float64
			for i := 0; b.Loop(); i++ {
				first, second := Native, Raw
				if i%2 == 1 {
					first, second = Raw, Native
				}
				spent := map[Kind]time.Duration{}
				spent[first] = block(first)
				spent[second] = block(second)
				ratios = append(ratios, float64(spent[Native])/float64(spent[Raw]))
			}
			slices.Sort(ratios)
			b.ReportMetric(ratios[len(ratios)/2], "native/raw")
		})
	}
}

// exchange sends a batch of n datagrams and receives them.
func exchange(b *testing.B, from, to *Socket, burst *batch.SendBatch, n int, in []batch.Received) {
	mustSend(b, from, burst)
	for n > 0 {
		if err := to.Wait(time.Second); err != nil { // as a processor does: it tells what to read
			b.Fatal(err)
		}
		k, err := to.Receive(in)
		must(b, err)
		for i := range in[:k] {
			n -= segments(&in[i])
		}
	}
}

// medianRoundTrip sends a datagram back and forth many times.
func medianRoundTrip(b *testing.B, p [2]*Socket, burst *batch.SendBatch, in []batch.Received) time.Duration {
	times := make([]time.Duration, 301)
	for i := range times {
		start := time.Now()
		exchange(b, p[0], p[1], burst, 1, in)
		exchange(b, p[1], p[0], burst, 1, in)
		times[i] = time.Since(start)
	}
	slices.Sort(times)
	return times[len(times)/2]
}

// processorTime returns the processor time of this thread.
func processorTime() time.Duration {
	var t unix.Timespec
	unix.ClockGettime(unix.CLOCK_THREAD_CPUTIME_ID, &t)
	return time.Duration(t.Nano())
}
