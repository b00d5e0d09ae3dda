package ipc

import (
	"testing"

	"stampede/wire"
)

func TestRunsHaveLimitedLength(t *testing.T) {
	const messages, size = 1000, 101
	var w RunWriter
	var b []byte
	for number := range uint64(messages) {
		w.Append(&b, wire.Member{ID: 1}, &wire.Message{Number: number, Body: make([]byte, size)})
	}
	var next uint64
	for len(b) > 0 {
		record, rest, err := Split(b, maxRunBytes+FrameBytes+size)
		var m Message
		if err == nil {
			err = m.Parse(record)
		}
		if err != nil || m.Number != next || len(rest) > 0 && len(record) < maxRunBytes {
			t.Fatalf("the run after %d messages has the number %d and %d bytes: %v", next, m.Number, len(record), err)
		}
		_, count := MeasureRun(m.Payload)
		next += uint64(count)
		b = rest
	}
	if next != messages {
		t.Errorf("the runs have %d messages, want %d", next, messages)
	}
}
