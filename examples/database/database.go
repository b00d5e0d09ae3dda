package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math"
	"os"
	"sync"
	"syscall"
	"time"

	bolt "go.etcd.io/bbolt"
	bolterrors "go.etcd.io/bbolt/errors"

	"stampede/evs/replica"
)

// database is a bbolt file that always has an open transaction. A snapshot is a copy of the file.
type database struct {
	path    string
	db      *bolt.DB
	tx      *bolt.Tx
	rows    *bolt.Bucket
	reading sync.Mutex // queries run concurrently, which a transaction does not allow
	meta    metadata
}

// metadata is the part of the state that is in memory between commits.
type metadata struct {
	LastID   uint64
	Sum      uint64         // sum of the checksums of all rows
	Timers   replica.Timers // when rows expire, by their ids
	Expiring int            // number of timers
}

// crcField ends the stored metadata. It protects what Digest does not cover.
const crcField = `,"CRC":`

func withCRC(fields []byte) []byte {
	return fmt.Appendf(nil, "%s%s%d}", fields, crcField, crc32.ChecksumIEEE(fields))
}

func (m *metadata) encode() ([]byte, error) {
	b, err := json.Marshal(m)
	return withCRC(bytes.TrimSuffix(b, []byte("}"))), err
}

// decode also accepts metadata without a checksum, which earlier programs wrote.
func (m *metadata) decode(b []byte) error {
	if fields, _, ok := bytes.Cut(b, []byte(crcField)); ok && !bytes.Equal(withCRC(fields), b) {
		return errors.New("the metadata are damaged")
	}
	return json.Unmarshal(b, m)
}

var (
	rowsBucket, replicaBucket  = []byte("rows"), []byte("replica")
	metadataKey, checkpointKey = []byte("metadata"), []byte("checkpoint")
)

// mapBytes is the address space for the file. Beyond it, a commit may have to wait until a snapshot is complete.
const mapBytes = min(64<<30, math.MaxInt/4)

// Recover checks the inner pages, because steps follow them before Verify has ended.
func (d *database) Recover() ([]byte, error) {
	d.close()
	if file, err := os.Stat(d.path); err == nil && file.Size() > 0 {
		if err := checkFile(d.path, innerPages); err != nil {
			return nil, markHostError(err)
		}
	}
	checkpoint, err := d.open()
	if err == nil && checkpoint == nil {
		if first, _ := d.rows.Cursor().First(); first != nil {
			return nil, errors.New(d.path + " has rows, but no checkpoint")
		}
	}
	return checkpoint, markHostError(err)
}

// hostError is a failure that says nothing about the data, so the replica must not replace the database.
type hostError struct{ error }

func (e hostError) Unwrap() []error { return []error{e.error, errors.ErrUnsupported} }

// markHostError wraps err in a hostError if it comes from a lock or a system call, as with a full disk.
func markHostError(err error) error {
	if errors.Is(err, bolterrors.ErrTimeout) {
		return hostError{fmt.Errorf("another process has locked the database: %w", err)}
	}
	if errno, ok := errors.AsType[syscall.Errno](err); ok && errno != syscall.EINVAL { // a damaged offset causes EINVAL
		return hostError{err}
	}
	return err
}

// markReadError is markHostError for reading the open database. If its file has vanished or has unreadable sectors,
// data are lost, and a restore is the cure.
func markReadError(err error) error {
	if errors.Is(err, os.ErrNotExist) || errors.Is(err, syscall.EIO) {
		return err
	}
	return markHostError(err)
}

// readOnly opens a file without loading its free list, and keeps writers out.
var readOnly = &bolt.Options{ReadOnly: true, Timeout: time.Second}

func checkFile(path string, s scope) error {
	db, err := bolt.Open(path, 0, readOnly)
	if err != nil {
		return err
	}
	defer db.Close()
	return db.View(func(view *bolt.Tx) error { return checkPages(context.Background(), view, s) })
}

func (d *database) open() (checkpoint []byte, err error) {
	d.db, err = bolt.Open(d.path, 0o600, &bolt.Options{Timeout: time.Second, InitialMmapSize: mapBytes})
	if err != nil {
		return nil, err
	}
	if err := d.begin(); err != nil {
		return nil, err
	}
	b := d.tx.Bucket(replicaBucket)
	if d.meta = (metadata{}); b == nil {
		return nil, nil
	}
	return bytes.Clone(b.Get(checkpointKey)), d.meta.decode(b.Get(metadataKey))
}

func (d *database) begin() (err error) {
	if d.tx, err = d.db.Begin(true); err != nil {
		return err
	}
	if d.rows, err = d.tx.CreateBucketIfNotExists(rowsBucket); err == nil {
		d.rows.FillPercent = 1 // rows are only appended
	}
	return err
}

func (d *database) Commit(checkpoint []byte) error {
	b, err := d.tx.CreateBucketIfNotExists(replicaBucket)
	if err != nil {
		return err
	}
	meta, err := d.meta.encode()
	if err := cmp.Or(err, b.Put(metadataKey, meta), b.Put(checkpointKey, checkpoint)); err != nil {
		return err
	}
	if err := d.tx.Commit(); err != nil {
		return hostError{err} // bbolt hides the cause if the file cannot grow, and panics if it meets damage
	}
	return d.begin()
}

// Freeze can use a read transaction, because the replica has committed all steps.
func (d *database) Freeze() func(io.Writer) error {
	view, err := d.db.Begin(false)
	return func(w io.Writer) error {
		if err != nil {
			return err
		}
		defer view.Rollback()
		_, err := view.WriteTo(w)
		return markReadError(err)
	}
}

func (d *database) Snapshot(w io.Writer) error { return d.Freeze()(w) }

// Restore renames a complete file, because bbolt can crash on a partial one.
func (d *database) Restore(snapshot io.Reader) error {
	d.close()
	f, err := os.OpenFile(d.path+".new", os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(f, snapshot)
	if err := cmp.Or(err, f.Sync(), f.Close()); err != nil {
		return err
	}
	// Imported files and the snapshots of earlier programs have unchecked pages. Damage that a copy cannot repair is
	// left to Verify, after which the replica asks another one. An error here would end it.
	if errors.Is(checkFile(f.Name(), allPages), errUnwritable) {
		if err := rewrite(f.Name()); err != nil {
			return err
		}
	}
	if err := os.Rename(f.Name(), d.path); err != nil {
		return err
	}
	_, err = d.open()
	return err
}

// rewrite replaces a file by a new one with the same buckets.
func rewrite(path string) error {
	const transactionBytes = 16 << 20
	from, err := bolt.Open(path, 0, readOnly)
	if err != nil {
		return err
	}
	defer from.Close()
	temporary := path + ".copy"
	os.Remove(temporary) // a crash may have left it
	to, err := bolt.Open(temporary, 0o600, nil)
	if err != nil {
		return err
	}
	if err := cmp.Or(bolt.Compact(to, from, transactionBytes), to.Close(), from.Close()); err != nil {
		return err
	}
	return os.Rename(temporary, path)
}

// close discards the open transaction. Errors do not matter, because all that counts was committed.
func (d *database) close() {
	if d.tx != nil {
		d.tx.Rollback()
	}
	if d.db != nil {
		d.db.Close()
	}
	d.db, d.tx, d.rows = nil, nil, nil
}
