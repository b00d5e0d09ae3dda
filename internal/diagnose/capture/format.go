package capture

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/klauspost/compress/zstd"
)

// A compressed capture may expand to freeExpansion bytes, plus maxExpansion times the compressed bytes
// that were read. A ratio lets captures of any size pass, and bounds the work that a small file can
// cause. Gzip cannot exceed a ratio of about 1,000, and zstd about 30,000.
const (
	freeExpansion = 64 << 20
	maxExpansion  = 200
	maxZstdWindow = 64 << 20
)

// decompress returns the content of r if it is compressed with gzip or zstd, as tcpdump and Wireshark
// can do. Otherwise it returns r.
func decompress(r *bufio.Reader) (*bufio.Reader, error) {
	magic, _ := r.Peek(4) // the next read returns the error
	e := &expansion{compressed: countingReader{r: r}}
	var err error
	switch {
	case bytes.HasPrefix(magic, []byte("\x1f\x8b")):
		if e.content, err = gzip.NewReader(&e.compressed); err != nil {
			return nil, fmt.Errorf("this gzip file has no beginning that can be read: %w", err)
		}
	case string(magic) == "\x28\xb5\x2f\xfd", strings.HasSuffix(string(magic), "\x2a\x4d\x18"): // pzstd begins with a skippable frame
		if e.content, err = zstd.NewReader(&e.compressed, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(maxZstdWindow)); err != nil {
			return nil, err
		}
	default:
		return r, nil
	}
	return bufio.NewReader(e), nil
}

// expansion reads the content of a compressed file, and fails when that exceeds the limit.
type expansion struct {
	compressed countingReader
	content    io.Reader
	expanded   int64
}

func (e *expansion) Read(b []byte) (int, error) {
	if e.expanded > freeExpansion+maxExpansion*e.compressed.n {
		return 0, fmt.Errorf("the file expands to more than the limit of %d MiB plus %d times its size: if you trust it, decompress it first",
			freeExpansion>>20, maxExpansion)
	}
	n, err := e.content.Read(b)
	e.expanded += int64(n)
	if errors.Is(err, zstd.ErrWindowSizeExceeded) || errors.Is(err, zstd.ErrDecoderSizeExceeded) {
		err = fmt.Errorf("the file needs a window of more than the limit of %d MiB: decompress it first, with zstd -dc --long=31", maxZstdWindow>>20)
	}
	return n, err
}

type countingReader struct {
	r io.Reader
	n int64
}

func (c *countingReader) Read(b []byte) (int, error) {
	n, err := c.r.Read(b)
	c.n += int64(n)
	return n, err
}

const convertCapture = "convert it with editcap -F pcapng"

// otherFormats are the formats that users may have a capture in, and that this package does not read.
var otherFormats = []struct {
	offset     int
	magic      string
	name, cure string
}{
	{0, "\xfd7zXZ\x00", "compressed with xz", "use xz -dc FILE | stampede dump"},
	{0, "\x5d\x00\x00", "compressed with lzma", "use xz -dc FILE | stampede dump"},
	{0, "BZh", "compressed with bzip2", "use bzip2 -dc FILE | stampede dump"},
	{0, "\x04\x22\x4d\x18", "compressed with lz4", "use lz4 -dc FILE | stampede dump"},
	{0, "\x02\x21\x4c\x18", "compressed with lz4", "use lz4 -dc FILE | stampede dump"},
	{0, "LZIP", "compressed with lzip", "use lzip -dc FILE | stampede dump"},
	{0, "\x89LZO", "compressed with lzop", "use lzop -dc FILE | stampede dump"},
	{0, "\x1f\x9d", "compressed with compress", "use gzip -dc FILE | stampede dump"},
	{0, "\x1f\x8b", "compressed twice", "decompress it first"},
	{0, "\x28\xb5\x2f\xfd", "compressed twice", "decompress it first"},
	{0, "PK\x03\x04", "a zip archive", "extract the capture first"},
	{0, "7z\xbc\xaf\x27\x1c", "a 7z archive", "extract the capture first"},
	{0, "Rar!\x1a\x07", "a rar archive", "extract the capture first"},
	{257, "ustar", "a tar archive", "extract the capture first"},
	{0, "\x7fELF", "the binary data of a program", "name the input that the fuzzer has saved"},
	{0, "snoop\x00\x00\x00", "a capture of snoop", convertCapture},
	{0, "GMBU", "a capture of Network Monitor", convertCapture},
	{0, "\x34\xcd\xb2\xa1", "a capture in the modified pcap format", convertCapture},
	{0, "\xa1\xb2\xcd\x34", "a capture in the modified pcap format", convertCapture},
}

// unrelatedMagics begin pictures, documents and other files that are no captures. A short one would otherwise be taken
// for a bare datagram.
var unrelatedMagics = []string{"\x89PNG", "\xff\xd8\xff", "GIF8", "RIFF", "%PDF-", "SQLite format 3\x00", "!<arch>\n"}

// refuseOtherFormat returns an error that names the cure if r begins like a file that this package does not read. It
// looks only at what is buffered, so that it does not wait for a pipe.
func refuseOtherFormat(r *bufio.Reader) error {
	start, _ := r.Peek(r.Buffered())
	for _, f := range otherFormats {
		if len(start) > f.offset && bytes.HasPrefix(start[f.offset:], []byte(f.magic)) {
			return fmt.Errorf("this file is %s: %s", f.name, f.cure)
		}
	}
	if slices.ContainsFunc(unrelatedMagics, func(magic string) bool { return bytes.HasPrefix(start, []byte(magic)) }) {
		return errors.New("this file is no capture: name one, or the input that a fuzzer has saved")
	}
	return nil
}
