package seal

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"stampede/batch"
	"stampede/wire"
)

// These benchmarks measure trains of datagrams of 64, 1350 and 8000 bytes, sealed.

func benchmarkSizes(b *testing.B, f func(b *testing.B, train *batch.SendBatch, from, to *Sealer)) {
	const overhead = wire.HeaderBytes + wire.TagBytes + wire.FreshBytes
	for _, size := range []int{64 + overhead, 1350, 8000} {
		b.Run(fmt.Sprint(size), func(b *testing.B) {
			from, to := two(b)
			setFresh(from, true)
			from.Clock = func() int64 { return time.Now().UnixNano() }
			var train batch.SendBatch
			for i := range 64 {
				d := datagram(wire.KindStream, uint64(i+1), strings.Repeat("x", size-overhead))
				train.Add(netip.AddrPort{}, &batch.Datagram{Bytes: d})
			}
			b.SetBytes(int64(size))
			b.ReportAllocs()
			f(b, &train, from, to)
		})
	}
}

func BenchmarkSeal(b *testing.B) {
	benchmarkSizes(b, func(b *testing.B, train *batch.SendBatch, from, _ *Sealer) {
		var out batch.SendBatch
		from.Seal(train, &out)
		b.ResetTimer()
		for i := 0; i < b.N; i += 64 {
			out.Reset()
			from.Seal(train, &out)
		}
	})
}

func BenchmarkOpen(b *testing.B) {
	benchmarkSizes(b, func(b *testing.B, train *batch.SendBatch, from, to *Sealer) {
		var out batch.SendBatch
		from.Seal(train, &out)
		d := out.Datagram(&out.Trains[0], 0, nil)[0]
		arrived := make([]byte, len(d))
		b.ResetTimer()
		for range b.N {
			copy(arrived, d) // it is opened in its own memory
			if _, v := to.Open(arrived); v != wire.OK {
				b.Fatal(v)
			}
		}
	})
}

// BenchmarkLentPayload compares ways to seal a datagram whose payload is in memory of the
// application, while its headers are in the send queue. AES-GCM of Go's library needs the
// plaintext in one piece. The ways alternate. See docs/security.md.
func BenchmarkLentPayload(b *testing.B) {
	const header, frame, payload, datagrams = wire.HeaderBytes, 24, 1384, 1000
	const size = header + frame + payload
	aead, err := newGCM(make([]byte, KeyBytes))
	if err != nil {
		b.Fatal(err)
	}
	queue, application, buffer := make([]byte, datagrams*size), make([]byte, datagrams*payload), make([]byte, 0, 2*size)
	nonce := make([]byte, aead.NonceSize())
	ways := []struct {
		name string
		seal func(queued, lent []byte)
	}{
		{"nothing-lent", func(queued, _ []byte) {
			aead.Seal(append(buffer, queued[:header]...), nonce, queued[header:], queued[:header])
		}},
		{"copied-to-queue", func(queued, lent []byte) {
			copy(queued[header+frame:], lent)
			aead.Seal(append(buffer, queued[:header]...), nonce, queued[header:], queued[:header])
		}},
		{"copied-to-buffer", func(queued, lent []byte) {
			b := append(append(buffer, queued[:header+frame]...), lent...)
			aead.Seal(b[:header], nonce, b[header:], b[:header])
		}},
		{"two-calls", func(queued, lent []byte) {
			b := aead.Seal(append(buffer, queued[:header]...), nonce, queued[header:header+frame], queued[:header])
			aead.Seal(b, nonce, lent, nil)
		}},
		{"frame-not-encrypted", func(queued, lent []byte) {
			aead.Seal(append(buffer, queued[:header+frame]...), nonce, lent, queued[:header+frame])
		}},
	}
	times := make([][]float64, len(ways))
	for b.Loop() {
		for i, w := range ways {
			began := time.Now()
			for k := range datagrams {
				w.seal(queue[k*size:][:size], application[k*payload:][:payload])
			}
			times[i] = append(times[i], float64(time.Since(began))/datagrams)
		}
	}
	for i, w := range ways {
		slices.Sort(times[i])
		b.ReportMetric(times[i][len(times[i])/10], w.name+"-ns")
	}
}
