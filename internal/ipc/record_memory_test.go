package ipc

import (
	"bytes"
	"runtime"
	"runtime/debug"
	"testing"
	"weak"

	"stampede/internal/testkit/testenv"
)

func requestWithBody(n int) []byte {
	return AppendRequest(nil, &Request{Op: OpMcast, Flags: FlagJoined}, bytes.Repeat([]byte{byte(n)}, n))
}

// feed passes a record through a buffer, and returns what comes out.
func feed(t *testing.T, in *Buffer, record []byte) []byte {
	for rest := record; len(rest) > 0; {
		n := copy(in.Space(), rest)
		in.Advance(n)
		rest = rest[n:]
	}
	got, err := in.Next()
	if err != nil || !bytes.Equal(got, record[:readLength(record)]) {
		t.Fatalf("got %d bytes, which are not the record of %d; the error is %v", len(got), len(record), err)
	}
	return got
}

func TestBufferShrinksAfterManyShortRecords(t *testing.T) {
	in := NewBuffer(readBytes)
	feed(t, in, requestWithBody(readBytes/2))
	if len(in.buf) != readBytes {
		t.Fatalf("%d bytes", len(in.buf))
	}
	for range 2 * shrinkAfter {
		feed(t, in, requestWithBody(0))
	}
	if len(in.buf) != smallBytes {
		t.Errorf("%d bytes are kept", len(in.buf))
	}
}

func TestIdleBufferKeepsNoLongRecord(t *testing.T) {
	for name, wait := range map[string]func(*Buffer){
		"Space":  func(in *Buffer) { in.Space() },
		"Trim":   (*Buffer).Trim,
		"Resume": func(in *Buffer) { in.Resume(NewBuffer(0)) },
	} {
		in := NewBuffer(1 << 20)
		record := weak.Make(&feed(t, in, requestWithBody(readBytes))[0])
		wait(in)
		runtime.GC()
		if record.Value() != nil || len(in.buf) > smallBytes {
			t.Errorf("after %s, the record is kept, or the buffer has %d bytes", name, len(in.buf))
		}
		feed(t, in, requestWithBody(readBytes+1))
	}
}

func TestLongAndShortRecordsReuseTheirMemory(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(-1))
	for _, sizes := range [][]int{{500_000}, {300_000, 8000}, {300_000, 10, 500_000, 200_000, 400_000}} {
		var records [][]byte
		for _, n := range sizes {
			records = append(records, requestWithBody(n))
		}
		n := testenv.Allocations(func() func() {
			in := NewBuffer(1 << 20)
			return func() {
				for range shrinkAfter + 1 {
					for _, record := range records {
						feed(t, in, record)
					}
				}
			}
		})
		if n > 0 {
			t.Errorf("bodies of %v bytes: %v allocations", sizes, n)
		}
	}
}

// On a slow network, the daemon reads most long records ahead.
func TestLongRecordsThatWereReadAheadReuseTheirMemory(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(-1))
	record := requestWithBody(2 * readBytes)
	in, ahead := NewBuffer(1<<20), NewBuffer(0)
	var memory [3]*byte
	for i := range memory {
		stream := bytes.NewReader(record)
		in.ReadAhead(ahead, stream)
		in.Resume(ahead)
		got, err := in.ReadRecord(stream)
		if err != nil || !bytes.Equal(got, record) {
			t.Fatalf("got %d bytes, which are not the record; the error is %v", len(got), err)
		}
		memory[i] = &got[0]
	}
	if memory[0] != memory[1] || memory[1] != memory[2] {
		t.Errorf("the records lie at %v", memory)
	}
}
