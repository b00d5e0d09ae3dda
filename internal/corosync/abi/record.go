// Package abi defines what Corosync's libraries (evs/corosync) and the daemon say to each other, on top of package ipc.
//
// A library names itself in the guarantee byte of its hello, and gives the pid of its process as the hello's id. Each function
// that needs the daemon is one request ipc.OpCall, and each callback is one event of ipc.KindLibrary. Calls, answers and events
// all have the form of a Record. Only the messages of CPG are different: they travel like those of any other program.
// Only libcpg may send mcast and flush, and have rings. Its messages go to its CPG group as AGREED, whatever the request says.
package abi

import "encoding/binary"

// Record is a call, an answer or an event. A number of 64 bits takes two words, the lower half first.
//
//	0    4     8                   multiple of 8
//	┌────┬─────┬───────────────┬───┬──────┐
//	│code│count│words × 4 bytes│ 0 │ data │
//	└────┴─────┴───────────────┴───┴──────┘
type Record struct {
	Code  uint32 // number of the call or event; in an answer, the result code (OK or an Err constant)
	Words []uint32
	Data  []byte // variable-length payload; after Parse, a slice of the encoded record, not a copy
}

// MaxCallBytes is the length of the longest call.
const MaxCallBytes = 64 << 10

var le = binary.LittleEndian

// Parse decodes b, and reports whether it is a record.
func (r *Record) Parse(b []byte) bool {
	if len(b) < 8 {
		return false
	}
	count := uint64(le.Uint32(b[4:]))
	end := 8 + (count+1)/2*8
	if end > uint64(len(b)) {
		return false
	}
	*r = Record{le.Uint32(b), make([]uint32, count), b[end:]}
	for i := range r.Words {
		r.Words[i] = le.Uint32(b[8+4*i:])
	}
	return true
}

// AppendTo appends the encoded record to b.
func (r Record) AppendTo(b []byte) []byte {
	b = le.AppendUint32(le.AppendUint32(b, r.Code), uint32(len(r.Words)))
	for _, w := range r.Words {
		b = le.AppendUint32(b, w)
	}
	if len(r.Words)%2 != 0 {
		b = le.AppendUint32(b, 0)
	}
	return append(b, r.Data...)
}

// Word returns word i, or 0 if the record has fewer words.
func (r Record) Word(i int) uint32 {
	if i >= len(r.Words) {
		return 0
	}
	return r.Words[i]
}

// Answer returns an answer without data.
func Answer(result uint32, words ...uint32) Record { return Record{Code: result, Words: words} }

// Bool returns 1 for true and 0 for false.
func Bool(b bool) uint32 {
	if b {
		return 1
	}
	return 0
}
