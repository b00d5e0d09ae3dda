package input

import (
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/iotest"

	"stampede/internal/testkit/testenv"
)

func TestFile(t *testing.T) {
	path := testenv.TempFile(t, "f", "12345")
	if b, err := File(t.Context(), path, "script", 5); err != nil || string(b) != "12345" {
		t.Errorf("%q, %v", b, err)
	}
	for path, want := range map[string]string{path: "longer than 4 bytes: this is no script", path + "x": "no such file"} {
		if _, err := File(t.Context(), path, "script", 4); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", path, err, want)
		}
	}
}

// Reading ends with the context, even while nothing comes.
func TestReaderEnds(t *testing.T) {
	in, out := io.Pipe()
	defer out.Close()
	ctx, cancel := context.WithCancelCause(t.Context())
	r := Reader(ctx, in)
	go io.WriteString(out, "x")
	b := make([]byte, 10)
	if n, err := r.Read(b); string(b[:n]) != "x" || err != nil {
		t.Errorf("%q, %v", b[:n], err)
	}
	go cancel(errors.New("interrupted"))
	for range 2 {
		if n, err := r.Read(b); n != 0 || err == nil || err.Error() != "interrupted" {
			t.Errorf("%q, %v", b[:n], err)
		}
	}
}

func TestReader(t *testing.T) {
	text := strings.Repeat("0123456789", 20_000)
	if err := iotest.TestReader(Reader(t.Context(), strings.NewReader(text)), []byte(text)); err != nil {
		t.Error(err)
	}
}
