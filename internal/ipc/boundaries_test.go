package ipc

import (
	"testing"

	"stampede/internal/testkit/boundary"
)

// FuzzBoundaries checks that each parser accepts exactly the records that are valid for it, with the boundary
// values of their fields.
func FuzzBoundaries(f *testing.F) {
	seedRecords(f, 3)
	f.Add(AppendRequest(nil, &Request{Op: OpMcast, Flags: FlagSameGroups}, []byte("message")))
	f.Add(AppendRequest(nil, &Request{Op: OpMcast, Flags: FlagTrailer}, []byte("message."), zeros[:]))
	f.Fuzz(func(t *testing.T, b []byte) {
		boundary.Explore(b, boundary.Guess, func(b []byte) accepted {
			got, want := parseAll(b), wantAccepted(b)
			if got != want {
				t.Fatalf("%x is accepted as\n%+v, want\n%+v", b, got, want)
			}
			return want
		})
	})
}

// accepted says what some bytes are valid as.
type accepted struct {
	length, record, request, withdrawn, nextBody, hello     bool
	answer, welcome, message, change, groupChange, released bool
}

const fuzzedMaxRecord = 512

func parseAll(b []byte) accepted {
	var q Request
	record, _, errLength := Split(b, fuzzedMaxRecord)
	_, next := NextBody(b, 0)
	_, errReleased := ParseReleased(b)
	request := q.Parse(b) == nil
	return accepted{
		length: errLength == nil, record: record != nil, nextBody: next, released: errReleased == nil,
		request: request && len(q.Groups) == int(le.Uint16(b[12:])), withdrawn: q.Withdrawn,
		hello:       new(Hello).Parse(b[min(len(b), 16):]) == nil,
		answer:      new(Answer).Parse(b) == nil,
		welcome:     new(Welcome).Parse(b[min(len(b), 24):]) == nil,
		message:     new(Message).Parse(b) == nil,
		change:      new(ConfigChange).Parse(b) == nil,
		groupChange: new(GroupChange).Parse(b) == nil,
	}
}

// wantAccepted states the rules of the records a second time.
func wantAccepted(b []byte) (a accepted) {
	n := uint64(len(b))
	number := func(at, size uint64) uint64 { // 0 beyond the end
		var field [8]byte
		copy(field[:size], b[min(at, n):])
		return le.Uint64(field[:])
	}
	length, mcast, flags, groups := number(0, 4), number(4, 1) == uint64(OpMcast), number(5, 1), number(12, 2)
	a.length = n < 8 || 8 <= length && length <= fuzzedMaxRecord
	a.record = n >= 8 && a.length && length <= n/8*8
	a.request = n >= 16+32*groups && (!mcast || groups == 0 || flags&(FlagJoined|FlagSameGroups) == 0)
	if mcast && flags&FlagTrailer != 0 {
		a.request = a.request && n >= 24+32*groups
		a.withdrawn = a.request && number(n-8, 8) != 0
	}
	a.nextBody = n >= 16 && mcast && number(5, 3) == FlagSameGroups && groups == 0
	a.hello = n >= 32 && number(16, 4) == magic
	a.answer, a.released = n >= 24, n >= 16
	a.welcome = n >= 56 && max(number(40, 4), 32*number(44, 4)) <= maxLimit
	a.message = n >= 32+32*number(30, 2) && (number(30, 2) == 0 || flags&sameGroups == 0)
	a.change = n >= changeBytes+memberBytes*(number(28, 4)+number(52, 4)+number(56, 4))
	end := uint64(groupChangeBytes)
	for members := number(28, 4) + number(32, 4) + number(36, 4); members > 0 && end <= n; members-- {
		end += (groupMemberBytes + number(end+18, 2) + 7) / 8 * 8
	}
	a.groupChange = end <= n
	return a
}
