package wire

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"stampede/internal/crc32c"
)

// fullDatagram returns a Stream datagram of 1472 bytes: 19 agreed messages of
// 64 bytes, and padding.
func fullDatagram() []byte { return datagramWith(func(int) int { return 64 }) }

// mixedDatagram is a datagram in which no message has the size of the one before it.
func mixedDatagram() []byte { return datagramWith(func(i int) int { return 40 + i*7%25 }) }

// datagramWith returns a Stream datagram of 1472 bytes with 19 messages of these sizes.
func datagramWith(size func(i int) int) []byte {
	b := make([]byte, HeaderBytes, 1472)
	for i := range 19 {
		b = AppendMessage(b, Agreed, 2, 1, size(i))
		b = append(b, make([]byte, size(i))...)
	}
	b = append(b, make([]byte, 1472-len(b))...)
	return finish(b, Header{Kind: KindStream, Config: 5, Seq: 3, First: 40})
}

func BenchmarkCheck(bench *testing.B) {
	b := fullDatagram()
	for _, c := range []struct {
		name string
		b    []byte
		v    Validator
	}{{"crc", b, Validator{}}, {"plain", b, Validator{SkipChecksum: true}}, {"mixed", mixedDatagram(), Validator{SkipChecksum: true}}} {
		bench.Run(c.name, func(bench *testing.B) {
			bench.SetBytes(int64(len(c.b)))
			var h Header
			for bench.Loop() {
				if v := c.v.Check(c.b, &h); v != OK {
					bench.Fatal(v)
				}
			}
		})
	}
	bench.Run("crc_alone", func(bench *testing.B) {
		bench.SetBytes(int64(len(b)))
		for bench.Loop() {
			crc32c.Update(0, b)
		}
	})
}

// recorded returns datagrams of real traffic: the seeds of FuzzCheck, which have each kind.
func recorded(t testing.TB) (all [][]byte) {
	files, err := filepath.Glob("testdata/fuzz/FuzzCheck/*-*")
	if err != nil || len(files) == 0 {
		t.Fatalf("no seeds: %v", err)
	}
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		line := strings.Split(string(text), "\n")[1]
		b, err := strconv.Unquote(line[len("[]byte(") : len(line)-1])
		if err != nil {
			t.Fatalf("%s: %v", file, err)
		}
		all = append(all, []byte(b))
	}
	return all
}

// decode does what a receiver does with each datagram: it validates all of it, and reads the messages.
func decode(t testing.TB, v *Validator, b []byte) (messages int) {
	var h Header
	if verdict := v.Check(b, &h); verdict != OK {
		t.Fatal(verdict)
	}
	if h.Kind == KindStream {
		var m Message
		for f := NewFrameReader(b[HeaderBytes:], h.First); f.NextMessage(&m); {
			messages++
		}
	}
	return messages
}

// BenchmarkDecode gives the rate in fuzz/README.md.
func BenchmarkDecode(bench *testing.B) {
	for _, c := range []struct {
		name      string
		datagrams [][]byte
	}{{"each kind", recorded(bench)}, {"1472 bytes", [][]byte{fullDatagram()}}} {
		bench.Run(c.name, func(bench *testing.B) {
			bench.ReportAllocs()
			var h Header
			ReadHeader(c.datagrams[0], &h)
			v := Validator{Cluster: h.Cluster}
			for i := 0; bench.Loop(); i++ {
				decode(bench, &v, c.datagrams[i%len(c.datagrams)])
			}
			bench.ReportMetric(float64(bench.N)/bench.Elapsed().Seconds(), "datagrams/s")
		})
	}
}

func BenchmarkCheckAck(bench *testing.B) {
	a := Ack{Sent: 1, Echoes: []Echo{{1, 2, 3}, {2, 3, 4}}, Shares: []Share{{1, 2}, {2, 3}, {3, 4}}}
	b := finish(a.AppendTo(make([]byte, HeaderBytes)), Header{Kind: KindAck})
	var d Validator
	var h Header
	for bench.Loop() {
		if v := d.Check(b, &h); v != OK {
			bench.Fatal(v)
		}
	}
}

func BenchmarkFrames(bench *testing.B) {
	benchReading(bench, func(f *FrameReader) (bytes int) {
		var fr Frame
		for f.Next(&fr) {
			bytes += len(fr.Body)
		}
		return bytes
	})
}

func BenchmarkNextMessage(bench *testing.B) {
	benchReading(bench, func(f *FrameReader) (bytes int) {
		var m Message
		for f.NextMessage(&m) {
			bytes += len(m.Body)
		}
		return bytes
	})
}

// benchReading measures how long it takes to read the frames of a full
// datagram.
func benchReading(bench *testing.B, read func(*FrameReader) int) {
	b := fullDatagram()
	var h Header
	var d Validator
	d.Check(b, &h)
	total := 0
	for bench.Loop() {
		f := NewFrameReader(b[HeaderBytes:], h.First)
		total += read(&f)
	}
	bench.ReportMetric(float64(bench.Elapsed().Nanoseconds())/float64(bench.N)/19, "ns/frame")
	if total == 0 {
		bench.Fatal("no frames")
	}
}

func BenchmarkPut(bench *testing.B) {
	b := fullDatagram()
	h := Header{Kind: KindStream, Sender: 1, Length: uint16(len(b)), Config: 5, Seq: 3, First: 40}
	bench.SetBytes(int64(len(b)))
	for bench.Loop() {
		PutHeader(b, &h)
		PutChecksum(b)
	}
}

func BenchmarkSummarize(bench *testing.B) {
	b := fullDatagram()
	h := Header{First: 40}
	for bench.Loop() {
		if v := h.Summarize(b[HeaderBytes:]); v != OK {
			bench.Fatal(v)
		}
	}
}
