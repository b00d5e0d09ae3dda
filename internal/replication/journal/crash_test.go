package journal

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"math/rand/v2"
	"slices"
)

// crashDisk is a disk that loses power. What was not synced is there afterwards or not, in pieces.
type crashDisk struct {
	names   map[string]*crashFile // as the program sees them
	synced  map[string]*crashFile
	changes []func(map[string]*crashFile) // of names since the last Sync

	left    int   // operations until err
	err     error // error that all later operations return
	written int   // number of bytes
	fails   int   // number of operations that have failed
}

type crashFile struct {
	disk   *crashDisk
	data   []byte
	synced []byte
	writes []crashWrite // since the last Sync
}

// crashWrite writes data at an offset, or truncates there if data is nil.
type crashWrite struct {
	at   int
	data []byte
}

var (
	errPower  = errors.New("no power")
	errKilled = errors.New("killed")
)

func newCrashDisk() *crashDisk {
	return &crashDisk{names: map[string]*crashFile{}, synced: map[string]*crashFile{}, left: -1}
}

// step is called for each operation that changes something.
func (d *crashDisk) step() error {
	if d.left == 0 {
		d.fails++
		return d.err
	}
	d.left--
	return nil
}

// failure fails all operations after the next n.
func (d *crashDisk) failure(n int, err error) { d.left, d.err, d.fails = n, err, 0 }

// restart returns the disk as it is after a power failure. keep decides what remains of what was not
// synced.
func (d *crashDisk) restart(keep func() bool) *crashDisk {
	next := newCrashDisk()
	names := maps.Clone(d.synced)
	for _, change := range d.changes {
		if keep() {
			change(names)
		}
	}
	for name, f := range names {
		data := slices.Clone(f.synced)
		for _, w := range f.writes {
			if w.data == nil && keep() {
				data = w.to(data)
			}
			if len(w.data) > 0 && keep() { // the new size can reach the disk without the data
				data = crashWrite{w.at + len(w.data), []byte{}}.to(data)
			}
			for i := 0; i < len(w.data); i += 16 { // a sector
				if keep() {
					data = crashWrite{w.at + i, w.data[i:min(i+16, len(w.data))]}.to(data)
				}
			}
		}
		next.names[name] = &crashFile{disk: next, data: data, synced: slices.Clone(data)}
	}
	next.synced = maps.Clone(next.names)
	return next
}

// to returns data with the write. It changes data.
func (w crashWrite) to(data []byte) []byte {
	if w.data == nil {
		return data[:min(w.at, len(data))]
	}
	if missing := w.at + len(w.data) - len(data); missing > 0 {
		data = append(data, make([]byte, missing)...)
	}
	copy(data[w.at:], w.data)
	return data
}

func (d *crashDisk) change(f func(map[string]*crashFile)) error {
	if err := d.step(); err != nil {
		return err
	}
	f(d.names)
	d.changes = append(d.changes, f)
	return nil
}

func (d *crashDisk) List() ([]string, error) { return slices.Sorted(maps.Keys(d.names)), nil }

func (d *crashDisk) Create(name string) (file, error) {
	if f, ok := d.names[name]; ok {
		f.write(crashWrite{})
		return f, d.step()
	}
	f := &crashFile{disk: d}
	return f, d.change(func(names map[string]*crashFile) { names[name] = f })
}

func (d *crashDisk) Open(name string) (file, error) {
	f, ok := d.names[name]
	if !ok {
		return nil, fmt.Errorf("%s: %w", name, fs.ErrNotExist)
	}
	return f, nil
}

func (d *crashDisk) Rename(from, to string) error {
	return d.change(func(names map[string]*crashFile) {
		if f, ok := names[from]; ok {
			names[to] = f
			delete(names, from)
		}
	})
}

func (d *crashDisk) Remove(name string) error {
	return d.change(func(names map[string]*crashFile) { delete(names, name) })
}

func (d *crashDisk) Sync() error {
	if err := d.step(); err != nil {
		return err
	}
	d.synced, d.changes = maps.Clone(d.names), nil
	return nil
}

func (d *crashDisk) Close() error { return nil }

func (f *crashFile) write(w crashWrite) error {
	f.data = w.to(f.data)
	f.writes = append(f.writes, w)
	f.disk.written += len(w.data)
	return nil
}

// WriteAt writes a part if it fails.
func (f *crashFile) WriteAt(b []byte, at int64) (int, error) {
	n := len(b)
	err := f.disk.step()
	if err != nil {
		n = rand.IntN(n + 1)
	}
	f.write(crashWrite{int(at), append([]byte{}, b[:n]...)})
	return n, err
}

// writeVector writes at most 100 bytes, so that long records take several calls.
func (f *crashFile) writeVector(parts [][]byte, at int64) (int, error) {
	b := make([]byte, 0, 100)
	for _, part := range parts {
		b = append(b, part[:min(len(part), cap(b)-len(b))]...)
	}
	return f.WriteAt(b, at)
}

func (f *crashFile) Truncate(size int64) error {
	if f.disk.left == 0 && (f.disk.err == errPower || f.disk.err == errKilled) {
		return f.disk.err
	}
	return f.write(crashWrite{int(size), nil}) // also on a full disk
}

// Sync loses the writes if it fails, as Linux does: the program still sees them, and the next Sync
// succeeds without them.
func (f *crashFile) Sync() error {
	err := f.disk.step()
	for _, w := range f.writes {
		if err == nil {
			f.synced = w.to(f.synced)
		}
	}
	if err != errPower && err != errKilled {
		f.writes = nil
	}
	return err
}

// ReadAt returns io.EOF only if it cannot fill b. As with os.File, an empty read at the end succeeds.
func (f *crashFile) ReadAt(b []byte, at int64) (int, error) {
	n := copy(b, f.data[min(int(at), len(f.data)):])
	if n < len(b) {
		return n, io.EOF
	}
	return n, nil
}

func (f *crashFile) isExclusive() bool    { return true }
func (f *crashFile) Size() (int64, error) { return int64(len(f.data)), nil }
func (f *crashFile) Close() error         { return nil }
