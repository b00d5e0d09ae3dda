package journal

import (
	"cmp"
	"context"
	"fmt"
	"io/fs"
	"slices"

	"stampede/internal/replication"
)

// Entries is a part of the log, open for reading. It can be read until it is closed, even when a snapshot has replaced
// it. It holds one record at a time in memory.
type Entries struct {
	failed bool
	spans  []span             // what remains to be read
	files  map[uint64]*reader // by the number of the file
}

// OpenEntries opens the entries after one index, up to another. They must be committed and written. The error is
// fs.ErrNotExist if a snapshot has replaced them. Any goroutine may call it.
func (j *Journal) OpenEntries(after, last uint64) (*Entries, error) {
	j.mu.Lock()
	spans := j.index.between(after, last)
	j.mu.Unlock()
	if after < last && (len(spans) == 0 || spans[0].first != after+1 || spans[len(spans)-1].last != last) {
		return nil, fmt.Errorf("entries %d to %d: %w", after+1, last, fs.ErrNotExist)
	}
	return openEntries(j.disk, spans)
}

// ReadEntries returns the first entries of l: those of whole records, until they have this many bytes.
func (j *Journal) ReadEntries(l replication.Load, bytes int) (entries []replication.Entry, err error) {
	e, err := j.OpenEntries(l.After, l.Last)
	if err != nil {
		return nil, err
	}
	defer e.Close()
	for bytes > 0 && len(e.spans) > 0 {
		next, err := e.Next()
		if err != nil {
			return nil, err
		}
		for _, entry := range next {
			bytes -= len(entry.Body) + frameBytes
		}
		entries = append(entries, next...)
	}
	return entries, nil
}

// CheckEntries returns an error if an entry after an index is damaged in one of the files that Open has not read. It
// must be called before the first Write.
func (j *Journal) CheckEntries(ctx context.Context, after uint64) error {
	unread := slices.DeleteFunc(j.index.between(after, j.state.last), func(s span) bool { return s.bytes > 0 })
	return readSpans(ctx, j.disk, unread, func([]replication.Entry) {})
}

// readSpans passes the entries of spans to f.
func readSpans(ctx context.Context, d disk, spans []span, f func([]replication.Entry)) error {
	e, err := openEntries(d, spans)
	if err != nil {
		return err
	}
	defer e.Close()
	for {
		entries, err := e.Next()
		if err = cmp.Or(ctx.Err(), err); err != nil || entries == nil {
			return err
		}
		f(entries)
	}
}

func openEntries(d disk, spans []span) (*Entries, error) {
	e := &Entries{spans: spans, files: map[uint64]*reader{}}
	for _, s := range spans {
		if e.files[s.file] == nil {
			name := logFile{number: s.file}.name()
			f, err := d.Open(name)
			if err != nil {
				e.Close()
				return nil, err
			}
			e.files[s.file] = &reader{file: f, name: name}
		}
	}
	return e, nil
}

// Failed reports whether Next has failed.
func (e *Entries) Failed() bool { return e.failed }

// Next returns the next entries, or nil after the last.
func (e *Entries) Next() (entries []replication.Entry, err error) {
	for len(e.spans) > 0 && entries == nil {
		file, offset := e.spans[0].file, e.spans[0].offset
		r := e.files[file]
		if r.offset == 0 { // the header is read here, so that Failed reports all damage
			if _, err := r.header(); err != nil {
				e.failed = true
				return nil, err
			}
		}
		r.offset = offset
		writes, err := r.next()
		if e.failed = writes == nil; e.failed {
			return nil, cmp.Or(err, damaged(r.name, offset))
		}
		first, all := merge(writes)
		for len(e.spans) > 0 && e.spans[0].file == file && e.spans[0].offset == offset {
			s := &e.spans[0]
			if end := min(first+uint64(len(all)), s.last+1); first <= s.first && s.first < end {
				entries, s.first = append(entries, all[s.first-first:end-first]...), end
			}
			if s.offset = r.offset; s.first > s.last {
				e.spans = e.spans[1:]
			}
		}
	}
	return entries, nil
}

// merge returns the entries that remain of consecutive writes, and the index of the first.
func merge(writes []replication.Write) (first uint64, entries []replication.Entry) {
	for _, w := range writes {
		if first < w.First && w.First <= first+uint64(len(entries)) {
			entries = append(entries[:w.First-first], w.Entries...)
		} else if w.First != 0 {
			first, entries = w.First, w.Entries
		}
	}
	return first, entries
}

// Close closes the files.
func (e *Entries) Close() {
	for _, r := range e.files {
		r.file.Close()
	}
}
