package port

import (
	"bytes"
	"errors"
	"io"
	"reflect"
	"strings"
	"testing"
)

// pieces returns at most n bytes for each Read.
type pieces struct {
	b []byte
	n int
}

func (p *pieces) Read(b []byte) (int, error) {
	if len(p.b) == 0 {
		return 0, io.EOF
	}
	n := copy(b, p.b[:min(p.n, len(p.b))])
	p.b = p.b[n:]
	return n, nil
}

var hello = Hello{Follow, "book", 1, Session{2, [16]byte{3, 15: 4}}, 5, 6, []uint64{7, 8}}

func allFrames() []byte {
	b := hello.Append(nil)
	b = (&Welcome{1, hello.Session, 2, 3}).Append(b)
	b = AppendNumbered(b, TypeCommand, 1, []byte("command"))
	b = AppendNumbered(b, TypeAck, 2, nil)
	b = AppendNumbered(b, TypeResult, 3, []byte("result"))
	b = AppendHeartbeat(b, 4, 5)
	b = AppendEvent(b, 6, 7, 8, []byte("event"))
	b = AppendData(b, []byte("data"))
	b = AppendQuery(b, []byte("query"))
	b = AppendEnd(b, 9, 10)
	return (&Error{Denied, "no"}).Append(b)
}

// encode returns a frame as its parsed fields give it, or nil if parsing loses some of its bytes or refuses it.
func encode(f Frame) []byte {
	switch f.Type {
	case TypeHello:
		if h, err := f.Hello(); err == nil {
			return h.Append(nil)
		}
	case TypeWelcome:
		if w := f.Welcome(); len(f.Body()) == 0 {
			return w.Append(nil)
		}
	case TypeCommand, TypeAck, TypeResult:
		return AppendNumbered(nil, f.Type, f.Number(), f.Body())
	case TypeHeartbeat:
		if len(f.Body()) == 0 {
			return AppendHeartbeat(nil, f.Number(), f.Sum())
		}
	case TypeEvent:
		return AppendEvent(nil, f.Number(), f.Sum(), f.Topic(), f.Body())
	case TypeData:
		return AppendData(nil, f.Body())
	case TypeQuery:
		return AppendQuery(nil, f.Body())
	case TypeEnd:
		if len(f.Body()) == 0 {
			return AppendEnd(nil, f.Number(), f.Sum())
		}
	case TypeError:
		e := f.Err().(*Error)
		if byte(e.Code) == f.fields[0] && !strings.ContainsRune(e.Text, '\ufffd') && len(f.fields) < MaxHello {
			return e.Append(nil)
		}
	}
	return nil
}

// FuzzFrames checks that any stream, in pieces of any size, gives its own bytes back as frames, with memory that its length bounds.
func FuzzFrames(f *testing.F) {
	f.Add(allFrames(), uint16(0), true)
	f.Add(allFrames(), uint16(100), false)
	f.Add([]byte("GET / HTTP/1.1\r\n\r\n"), uint16(100), false)
	f.Add([]byte{0, 0, 0, 0x40, byte(TypeResult)}, uint16(1), true)
	f.Fuzz(func(t *testing.T, stream []byte, piece uint16, reuse bool) {
		r := Reader{In: &pieces{stream, int(piece) + 1}, Reuse: reuse}
		for rest := stream; ; {
			frame, err := r.Read(MaxFrame)
			if cap(r.buffer) > max(BufferBytes, 2*len(stream)) {
				t.Fatalf("a buffer of %d bytes for a stream of %d", cap(r.buffer), len(stream))
			}
			if err != nil {
				return
			}
			want := rest[:FrameBytes(rest)]
			if got := encode(frame); got != nil && !bytes.Equal(got, want) || !bytes.Equal(frame.fields, want[5:]) {
				t.Fatalf("the frame %x was read as %x, and encoded as %x", want, frame.fields, got)
			}
			rest = rest[len(want):]
		}
	})
}

// Clients in other languages depend on these bytes.
func TestHelloIsAsSpecified(t *testing.T) {
	want := "\x49\x00\x00\x00\x01STPR\x01\x00\x03\x04" + "\x01\x00\x00\x00\x00\x00\x00\x00" + "\x02\x00\x00\x00\x00\x00\x00\x00" +
		"\x03\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x04" + "\x05\x00\x00\x00\x00\x00\x00\x00" + "\x06\x00\x00\x00" +
		"book" + "\x07\x00\x00\x00\x00\x00\x00\x00" + "\x08\x00\x00\x00\x00\x00\x00\x00"
	if got := hello.Append(nil); string(got) != want {
		t.Errorf("got  %x\nwant %x", got, want)
	}
	f, _ := (&Reader{In: bytes.NewReader([]byte(want))}).Read(MaxHello)
	if got, err := f.Hello(); err != nil || !reflect.DeepEqual(got, hello) {
		t.Errorf("got %+v, %v", got, err)
	}
	longest := Hello{Service: string(make([]byte, 255)), Topics: make([]uint64, MaxTopics)}
	if n := len(longest.Append(nil)) - 4; n > MaxHello {
		t.Errorf("the longest hello has %d bytes", n)
	}
}

func TestFramesOfAllSizesSurviveTheBuffers(t *testing.T) {
	sizes := []int{0, 1, MaxHello, BufferBytes - 14, BufferBytes - 13, BufferBytes, 3, 5*BufferBytes + 1, 2 * BufferBytes, 7}
	body := func(i int) []byte { return bytes.Repeat([]byte{byte(i)}, sizes[i]) }
	var stream []byte
	for i := range sizes {
		stream = AppendNumbered(stream, TypeResult, uint64(i), body(i))
	}
	for _, piece := range []int{7, 1000, len(stream)} {
		for _, reuse := range []bool{false, true} {
			r := Reader{In: &pieces{stream, piece}, Reuse: reuse}
			var kept []Frame
			for i := range sizes {
				f, err := r.Read(MaxFrame)
				if err != nil || f.Number() != uint64(i) || !bytes.Equal(f.Body(), body(i)) {
					t.Fatalf("pieces of %d, reuse %v: frame %d is wrong: %v", piece, reuse, i, err)
				}
				kept = append(kept, f)
			}
			for i, f := range kept {
				if !reuse && !bytes.Equal(f.Body(), body(i)) {
					t.Errorf("pieces of %d: frame %d was overwritten", piece, i)
				}
			}
			if _, err := r.Read(MaxFrame); !errors.Is(err, io.EOF) {
				t.Errorf("at the end: %v", err)
			}
		}
	}
}

func TestLongFramesNeedFewBuffers(t *testing.T) {
	const count = 20
	for _, c := range []struct {
		size     int
		reuse    bool
		perFrame int // buffers
	}{
		{size: BufferBytes, reuse: true, perFrame: 0},
		{size: BufferBytes, perFrame: 1},
		{size: 1 << 20, reuse: true, perFrame: 2},
		{size: 1 << 20, perFrame: 1},
	} {
		stream := bytes.Repeat(AppendData(nil, make([]byte, c.size)), count)
		r := Reader{In: &pieces{stream, 10_000}, Reuse: c.reuse}
		got := testing.AllocsPerRun(count-1, func() { // It does not count the first call.
			if f, err := r.Read(MaxFrame); err != nil || len(f.Body()) != c.size {
				t.Fatalf("%+v: %d bytes, %v", c, len(f.Body()), err)
			}
		})
		if int(got) > c.perFrame {
			t.Errorf("%+v: %v buffers for each frame", c, got)
		}
	}
}

// A server counts a connection's memory only once BufferBytes of a frame have arrived.
func TestReusedBufferStaysSmallWhileALongFrameBegins(t *testing.T) {
	frame := AppendData(nil, make([]byte, 1<<20))
	r := Reader{In: &pieces{append(frame, frame[:BufferBytes-1]...), 10_000}, Reuse: true}
	if _, err := r.Read(MaxFrame); err != nil {
		t.Fatal(err)
	}
	if _, err := r.Read(MaxFrame); err != io.EOF || cap(r.buffer) != BufferBytes {
		t.Errorf("a buffer of %d bytes, %v", cap(r.buffer), err)
	}
}

// The queries that are read from a batch give the same batch again.
func FuzzBatch(f *testing.F) {
	f.Add([]byte("\x01\x00\x00\x00a\x00\x00\x00\x00"))
	f.Add([]byte("\x01\x00\x00\x00a\xff\xff\xff\xff"))
	f.Add(append(le.AppendUint32(nil, MaxQuery), make([]byte, MaxQuery+4)...))
	f.Fuzz(func(t *testing.T, body []byte) {
		var frame []byte
		for query, rest, err := NextQuery(body); err == nil; query, rest, err = NextQuery(rest) {
			read := body[:len(body)-len(rest)]
			var fits bool
			if frame, fits = AppendToBatch(frame, query); fits != (len(read) <= MaxBatchBytes) {
				t.Fatalf("a batch of %d bytes fits: %v", len(read), fits)
			}
			if !fits {
				return
			}
			if FrameBytes(frame) != len(frame) || frame[4] != 12 || !bytes.Equal(frame[5:], read) {
				t.Fatalf("%x is encoded as %x", read, frame)
			}
		}
	})
}

func TestLastResortIsBitZeroOfTheSumExceptForFollowers(t *testing.T) {
	for purpose := Commands; purpose <= Queries; purpose++ {
		h := Hello{Purpose: purpose}
		if h.IsLastResort() {
			t.Errorf("purpose %d: a plain hello is a last resort", purpose)
		}
		h.MarkLastResort()
		if want := purpose != Follow; h.IsLastResort() != want || (h.Append(nil)[53] == 1) != want {
			t.Errorf("purpose %d: the marked hello is %x", purpose, h.Append(nil))
		}
	}
	if h := (Hello{Purpose: Follow, Sum: 1}); h.IsLastResort() {
		t.Error("a follower's checksum counts as a flag")
	}
}
