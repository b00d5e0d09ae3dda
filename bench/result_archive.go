package bench

import (
	"archive/tar"
	"bufio"
	"bytes"
	"cmp"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
)

// maxFileBytes limits a file of saved results, and also its content if it is compressed.
const maxFileBytes = 256 << 20

var (
	errLongFile     = fmt.Errorf("its content is longer than %d MiB, which is the limit", maxFileBytes>>20)
	errOtherArchive = errors.New("it is not the archive that --record writes: unpack it first")
)

// addFile reads plain text, text that is compressed with gzip, or the archive of a record.
func (s *saved) addFile(name string, r io.Reader) error {
	file := bufio.NewReader(&boundedReader{r: r})
	if !hasMagic(file, 0, "\x1f\x8b") {
		return s.addUncompressed(name, file)
	}
	plain, err := gzip.NewReader(file)
	if err != nil {
		return fmt.Errorf("it is damaged: %w", err)
	}
	content := bufio.NewReader(&boundedReader{r: plain})
	err = s.addUncompressed(name, content)
	// Only the checksum at the end shows damage, which then is the cause of any other error.
	_, damage := io.Copy(io.Discard, content)
	if damage != nil && damage != errLongFile {
		return fmt.Errorf("it is damaged: %w", damage)
	}
	return cmp.Or(damage, err)
}

// addUncompressed reads text, or the tar archive that writeDetails has written.
func (s *saved) addUncompressed(name string, r *bufio.Reader) error {
	if !hasMagic(r, 257, "ustar") {
		return s.add(name, r)
	}
	archive := tar.NewReader(r)
	if first, err := archive.Next(); err != nil || first.Name != resultsName {
		return errOtherArchive
	}
	return s.add(name, archive)
}

// hasMagic reports whether r has magic at an offset. An error is left to the next read.
func hasMagic(r *bufio.Reader, offset int, magic string) bool {
	start, _ := r.Peek(offset + len(magic))
	return len(start) > offset && bytes.Equal(start[offset:], []byte(magic))
}

// boundedReader fails after maxFileBytes. With io.LimitReader, a part of a CSV file would pass for the whole.
type boundedReader struct {
	r    io.Reader
	read int64
}

func (b *boundedReader) Read(p []byte) (int, error) {
	if b.read > maxFileBytes {
		return 0, errLongFile
	}
	n, err := b.r.Read(p)
	b.read += int64(n)
	return n, err
}
