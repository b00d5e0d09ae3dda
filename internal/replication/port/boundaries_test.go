package port

import (
	"bytes"
	"testing"

	"stampede/internal/testkit/boundary"
)

// FuzzBoundaries checks that exactly the valid frames are accepted, with the boundary values of their fields.
func FuzzBoundaries(f *testing.F) {
	for b := allFrames(); len(b) > 0; b = b[FrameBytes(b):] {
		f.Add(b[:FrameBytes(b)])
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		boundary.Explore(b, boundary.Guess, func(b []byte) string {
			frame, ok, err := (&Reader{buffer: b}).Next(MaxHello)
			got := "frame"
			if err != nil {
				got = "error"
			} else if !ok {
				got = "incomplete"
			} else if _, err := frame.Hello(); err == nil {
				got = "hello"
			}
			if want := wantFrame(b); got != want || ok && !bytes.HasPrefix(b, encode(frame)) {
				t.Fatalf("%x: %s, want %s; it is encoded as %x", b, got, want, encode(frame))
			}
			return got
		})
	})
}

// wantFrame states a second time what a stream begins with.
func wantFrame(b []byte) string {
	if len(b) < 4 {
		return "incomplete"
	}
	var fixed [256]int
	copy(fixed[:], fixedBytes[:])
	switch n := int(min(le.Uint32(b), MaxFrame)); {
	case n < 1 || n > MaxHello:
		return "error"
	case n > len(b)-4:
		return "incomplete"
	case n <= fixed[b[4]]:
		return "error"
	case bytes.HasPrefix(b[4:], []byte("\x01STPR\x01\x00")) && b[11] != 0 && Purpose(b[11]) <= Queries:
		if topics := n - 53 - int(b[12]); topics >= 0 && topics%8 == 0 {
			return "hello"
		}
	}
	return "frame"
}
