//go:build cgo

package sqlite

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
)

// The formats are described at https://sqlite.org/fileformat2.html.
const (
	walHeaderBytes   = 32
	frameHeaderBytes = 24
	walMagic         = 0x377f0682 // plus 1 if the checksums read big-endian words
	lockOffset       = 1 << 30    // SQLite never writes the page at this offset
)

// checkLength fails if a database is shorter than its header says, unless its WAL has the missing pages, as after a
// crash while SQLite copies the WAL into the database. SQLite would read zeros in place of the missing bytes.
// No connection of this process may be open, because closing the file releases their locks.
func checkLength(path string) error {
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	defer f.Close()
	file, err := f.Stat()
	if err != nil || file.Size() == 0 {
		return err
	}
	var header struct {
		_         [16]byte
		PageBytes uint16 // 1 means 65536
		_         [10]byte
		Pages     uint32
	}
	if err := binary.Read(f, binary.BigEndian, &header); err != nil {
		return fmt.Errorf("the header of %s: %w", path, err)
	}
	pageBytes := int64(header.PageBytes)
	if pageBytes == 1 {
		pageBytes = 1 << 16
	}
	if file.Size() >= int64(header.Pages)*pageBytes {
		return nil
	}
	inWAL := map[int64]bool{}
	if wal, err := os.Open(path + "-wal"); err == nil {
		defer wal.Close()
		inWAL = committedPages(bufio.NewReader(wal), pageBytes)
	} else if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	for page := file.Size()/pageBytes + 1; page <= int64(header.Pages); page++ {
		if !inWAL[page] && (page-1)*pageBytes != lockOffset {
			return errors.New(path + " is cut short")
		}
	}
	return nil
}

// committedPages returns the numbers of the pages that SQLite will take from a WAL: those of the whole transactions
// before the first invalid frame.
func committedPages(wal io.Reader, pageBytes int64) map[int64]bool {
	committed := map[int64]bool{}
	word := binary.BigEndian.Uint32
	header := make([]byte, walHeaderBytes)
	if _, err := io.ReadFull(wal, header); err != nil || word(header)&^1 != walMagic || int64(word(header[8:])) != pageBytes {
		return committed
	}
	sum := walSum{order: binary.LittleEndian}
	if word(header) != walMagic {
		sum.order = binary.BigEndian
	}
	sum.add(header[:24])
	if !sum.equals(header[24:]) {
		return committed
	}
	var pending []int64
	for frame := make([]byte, frameHeaderBytes+pageBytes); ; {
		if _, err := io.ReadFull(wal, frame); err != nil {
			return committed
		}
		sum.add(frame[:8])
		sum.add(frame[frameHeaderBytes:])
		hasSalt := string(frame[8:16]) == string(header[16:24])
		if !hasSalt || !sum.equals(frame[16:]) {
			return committed
		}
		pending = append(pending, int64(word(frame)))
		if commits := word(frame[4:]) != 0; commits {
			for _, page := range pending {
				committed[page] = true
			}
			pending = nil
		}
	}
}

// walSum is the running checksum of a WAL.
type walSum struct {
	order  binary.ByteOrder
	s0, s1 uint32
}

func (s *walSum) add(b []byte) {
	for ; len(b) >= 8; b = b[8:] {
		s.s0 += s.order.Uint32(b) + s.s1
		s.s1 += s.order.Uint32(b[4:]) + s.s0
	}
}

func (s *walSum) equals(stored []byte) bool {
	return s.s0 == binary.BigEndian.Uint32(stored) && s.s1 == binary.BigEndian.Uint32(stored[4:])
}
