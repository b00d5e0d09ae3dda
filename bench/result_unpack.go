package bench

import (
	"archive/tar"
	"archive/zip"
	"bufio"
	"bytes"
	"cmp"
	"compress/bzip2"
	"compress/gzip"
	"errors"
	"fmt"
	"io"

	"github.com/klauspost/compress/zstd"
)

// Limits of an unpacker.
const (
	maxLayers      = 8         // deepest nesting of compression and archives
	maxLayerBytes  = 256 << 20 // most bytes of all files at one depth
	maxMemoryBytes = 32 << 20  // largest zip archive and zstd window, which are held in memory
)

// unpacker streams the plain files out of nested archives and compressed files, which it recognizes by their content.
type unpacker struct {
	visit func(name string, content *bufio.Reader) error

	read   [maxLayers]int64 // bytes read at each depth
	failed error            // the first error of a read, which is the cause of any later one
}

// unpack visits r, or the files in it. depth is the number of layers around r.
func (u *unpacker) unpack(name string, r io.Reader, depth int) error {
	if depth == maxLayers {
		return fmt.Errorf("it is packed %d times or more: unpack it first", maxLayers)
	}
	content := bufio.NewReader(&layer{u, r, depth})
	err := u.unpackByFormat(name, content, depth+1)
	if err == nil {
		_, err = io.Copy(io.Discard, content) // a checksum is verified at the end
	}
	return cmp.Or(u.failed, err)
}

func (u *unpacker) unpackByFormat(name string, r *bufio.Reader, depth int) error {
	start, _ := r.Peek(512) // an error is in u.failed
	has := func(offset int, magic string) bool {
		return len(start) > offset && bytes.HasPrefix(start[offset:], []byte(magic))
	}
	switch {
	case has(0, "\x1f\x8b"):
		plain, err := gzip.NewReader(r)
		if err != nil {
			return unpackError(err)
		}
		return u.unpack(name, plain, depth)
	case has(0, "\x28\xb5\x2f\xfd"), has(1, "\x2a\x4d\x18"): // pzstd begins with a skippable frame
		plain, err := zstd.NewReader(r, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(maxMemoryBytes))
		if err != nil {
			return unpackError(err)
		}
		defer plain.Close()
		return u.unpack(name, plain, depth)
	case has(0, "BZh"):
		return u.unpack(name, bzip2.NewReader(r), depth)
	case has(0, "PK\x03\x04"):
		return u.unpackZip(name, r, depth)
	case has(257, "ustar\x00"), has(257, "ustar  \x00"):
		return u.unpackTar(name, r, depth)
	case has(0, "\xfd7zXZ"), has(0, "\x04\x22\x4d\x18"), has(0, "7z\xbc\xaf"):
		return errors.New("bench does not read xz, lz4 and 7z: unpack it first")
	}
	return u.visit(name, r)
}

func (u *unpacker) unpackTar(name string, r io.Reader, depth int) error {
	files := tar.NewReader(r)
	for {
		header, err := files.Next()
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return unpackError(err)
		}
		if err := u.unpack(name+"/"+header.Name, files, depth); err != nil {
			return err
		}
	}
}

func (u *unpacker) unpackZip(name string, r io.Reader, depth int) error {
	whole, err := io.ReadAll(io.LimitReader(r, maxMemoryBytes+1))
	if err != nil {
		return err
	}
	if len(whole) > maxMemoryBytes {
		return fmt.Errorf("the limit for a zip archive is %d MiB: unpack it first", maxMemoryBytes>>20)
	}
	archive, err := zip.NewReader(bytes.NewReader(whole), int64(len(whole)))
	if err != nil {
		return unpackError(err)
	}
	for _, file := range archive.File {
		content, err := file.Open()
		if err != nil {
			return unpackError(err)
		}
		err = u.unpack(name+"/"+file.Name, content, depth)
		content.Close()
		if err != nil {
			return err
		}
	}
	return nil
}

// unpackError tells damage from the limits of the decoders.
func unpackError(err error) error {
	switch {
	case errors.Is(err, zstd.ErrWindowSizeExceeded), errors.Is(err, zstd.ErrDecoderSizeExceeded):
		return fmt.Errorf("the limit for a zstd window is %d MiB: unpack it first", maxMemoryBytes>>20)
	case errors.Is(err, zip.ErrAlgorithm):
		return fmt.Errorf("%w: unpack it first", err)
	}
	return fmt.Errorf("it is damaged: %w", err)
}

// layer reads one file for an unpacker, within maxLayerBytes.
type layer struct {
	u     *unpacker
	r     io.Reader
	depth int
}

func (l *layer) Read(b []byte) (int, error) {
	u := l.u
	if u.failed != nil {
		return 0, u.failed
	}
	n, err := l.r.Read(b)
	u.read[l.depth] += int64(n)
	switch {
	case u.read[l.depth] > maxLayerBytes:
		err = fmt.Errorf("its content is longer than %d MiB, which is the limit", maxLayerBytes>>20)
	case err == nil, err == io.EOF:
		return n, err
	case l.depth > 0:
		err = unpackError(err)
	}
	u.failed = cmp.Or(u.failed, err)
	return n, u.failed
}
