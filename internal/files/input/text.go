package input

import (
	"context"
	"io"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// Text converts a text to UTF-8 if it begins with a byte order mark, as Windows writes it. Any other text stays as it is.
func Text(b []byte) []byte {
	text, _, _ := transform.Bytes(unicode.BOMOverride(transform.Nop), b) // The decoders replace what is damaged, and do not fail.
	return text
}

// TextFile is File for a text.
func TextFile(ctx context.Context, path, kind string, most int64) ([]byte, error) {
	b, err := File(ctx, path, kind, most)
	return Text(b), err
}

// TextReader is Text for a stream.
func TextReader(r io.Reader) io.Reader {
	return transform.NewReader(r, unicode.BOMOverride(transform.Nop))
}
