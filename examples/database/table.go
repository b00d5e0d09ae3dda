package main

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"strconv"
	"time"

	"stampede/evs/replica"
)

// table is the state machine: rows of text with ascending ids.
type table struct{ database }

// unverified has the methods of table, other than Verify.
type unverified interface {
	replica.Stepper
	replica.Keeper
	replica.Freezer
	replica.Digester
}

var _ replica.Verifier = (*table)(nil)

const (
	maxRowBytes  = 64 << 10
	maxTimers    = 10_000  // each transaction writes all of them
	pageBytes    = 1 << 20 // length at which the answer to a query ends
	deletedTopic = 1       // its events are the ids of deleted rows
)

func key(id uint64) []byte { return binary.BigEndian.AppendUint64(nil, id) }

func checksum(key, text []byte) uint64 {
	return uint64(crc32.Update(crc32.ChecksumIEEE(key), crc32.IEEETable, text))
}

func (t *table) Apply([]byte) []byte { return nil } // only for version 0
func (t *table) Digest() uint64      { return t.meta.Sum }

// Verify checks all that Restore would take from a snapshot: pages, metadata and rows. Steps go on meanwhile.
func (t *table) Verify() func(context.Context) (uint64, error) {
	view, err := t.db.Begin(false)
	return func(ctx context.Context) (sum uint64, _ error) {
		if err != nil {
			return 0, err
		}
		defer view.Rollback()
		if err := checkPages(ctx, view, allPages); err != nil {
			return 0, markReadError(err)
		}
		rows, state := view.Bucket(rowsBucket), view.Bucket(replicaBucket)
		if rows == nil || state == nil {
			return 0, errors.New("a bucket is missing")
		}
		if err := new(metadata).decode(state.Get(metadataKey)); err != nil {
			return 0, err
		}
		err := rows.ForEach(func(key, text []byte) error {
			sum += checksum(key, text)
			return ctx.Err()
		})
		return sum, err
	}
}

func (t *table) Step(s *replica.Step, command []byte) []byte {
	switch s.Cause {
	case replica.Command:
		return t.execute(s, command)
	case replica.Upgrade:
		if s.Index > 1 {
			break
		}
		t.meta = metadata{} // the service may begin with imported rows
		check(t.rows.ForEach(func(key, text []byte) error {
			t.meta.LastID, t.meta.Sum = binary.BigEndian.Uint64(key), t.meta.Sum+checksum(key, text)
			return nil
		}))
	case replica.Alarm:
		for id := range t.meta.Timers.Due(s) {
			t.meta.Expiring--
			t.delete(s, id)
		}
	}
	return nil
}

// execute applies "insert TEXT", "insert-for DURATION TEXT" or "delete ID".
func (t *table) execute(s *replica.Step, command []byte) []byte {
	verb, rest, _ := bytes.Cut(command, []byte(" "))
	if len(rest) > maxRowBytes {
		return []byte("refused: a row has at most 64 KiB")
	}
	switch string(verb) {
	case "insert":
		return t.insert(rest)
	case "insert-for":
		word, text, _ := bytes.Cut(rest, []byte(" "))
		lifetime, err := time.ParseDuration(string(word))
		if err != nil || t.meta.Expiring >= maxTimers {
			return []byte("refused: a duration such as 5s is needed, and at most 10000 rows can have one")
		}
		t.meta.Expiring++
		t.meta.Timers.Set(s, t.meta.LastID+1, s.Time.Add(lifetime))
		return t.insert(text)
	case "delete":
		if id, err := strconv.ParseUint(string(rest), 10, 64); err != nil || !t.delete(s, id) {
			return []byte("refused: there is no such row")
		}
		return []byte("deleted")
	}
	return []byte("refused: the commands are insert, insert-for and delete")
}

func (t *table) insert(text []byte) (id []byte) {
	t.meta.LastID++
	k := key(t.meta.LastID)
	// bbolt keeps the value until the commit, and would report a nil value as missing until then.
	check(t.rows.Put(k, append([]byte{}, text...)))
	t.meta.Sum += checksum(k, text)
	return strconv.AppendUint(nil, t.meta.LastID, 10)
}

func (t *table) delete(s *replica.Step, id uint64) (found bool) {
	text := t.rows.Get(key(id))
	if text != nil {
		t.meta.Sum -= checksum(key(id), text)
		check(t.rows.Delete(key(id)))
		s.Emit(deletedTopic, strconv.AppendUint(nil, id, 10))
	}
	return text != nil
}

// query returns one page of rows, from the given id on.
func (t *table) query(from []byte) func(io.Writer) error {
	id, err := strconv.ParseUint(string(from), 10, 64)
	if err != nil {
		return func(io.Writer) error { return fmt.Errorf("%.20q is not the id of a row", from) }
	}
	t.reading.Lock()
	defer t.reading.Unlock()
	var page []byte
	c := t.rows.Cursor()
	for k, text := c.Seek(key(id)); k != nil && len(page) < pageBytes; k, text = c.Next() {
		page = fmt.Appendf(page, "%d %q\n", binary.BigEndian.Uint64(k), text)
	}
	return func(w io.Writer) error {
		_, err := w.Write(page)
		return err
	}
}

// check ends this replica if its database fails. The error of one host must not become the result of a command.
func check(err error) {
	if err != nil {
		panic(err)
	}
}
