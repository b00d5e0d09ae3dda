package replication

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
)

// A snapshot has the state of Sessions and of the machine. A block is its length (8 bytes) and a payload.
//
//	version 0   block: Sessions | machine
//	later       VersionMark | block: Sessions, Progress | machine | tail | length of the tail 8
//	revised     VersionMark | block: Sessions, Progress of revisedVersion | block: Progress, revision, evictions | ...
//	tail        block: numbers of sessions and chunks | a block for each session | a block for each chunk of the ring
//
// The tail can be long. It comes last, so that it can be written while later entries are applied.

// VersionMark begins the snapshots of versions above 0. Release 0.2.0 and older read it as an empty block, and refuse the snapshot.
const VersionMark = "\x00\x00\x00\x00\x00\x00\x00\x00versions"

var errSnapshot = errors.New("the clients' results of a snapshot are damaged")

// maxCounter is the highest number of an entry, command or event in a snapshot. No service reaches it, and counting on from it cannot wrap around.
const maxCounter = 1 << 62

// Saved is the part of a snapshot before the state of the machine. It refers to long results instead of copying them.
// Results never change, so it may be written on another goroutine while entries are applied.
type Saved struct {
	parts [][]byte
	bytes int
}

// sharedResultBytes is the length from which Saved does not copy a result.
const sharedResultBytes = 256

func (s *Saved) add(part []byte) {
	s.parts = append(s.parts, part)
	s.bytes += len(part)
}

// appendResults is like the function of that name, but b has only what follows the parts of s.
func (s *Saved) appendResults(b []byte, results [][]byte) []byte {
	b = appendUints(b, uint64(len(results)))
	for _, r := range results {
		b = appendUints(b, uint64(len(r)))
		if len(r) < sharedResultBytes {
			b = append(b, r...)
			continue
		}
		s.add(b)
		s.add(r)
		b = b[len(b):]
	}
	return b
}

// Save writes s.
func (s *Saved) Save(w io.Writer) error {
	for _, part := range s.parts {
		if _, err := w.Write(part); err != nil {
			return err
		}
	}
	return nil
}

// Save writes the part of a snapshot before the state of the machine.
func (s *Sessions) Save(w io.Writer) error { return s.Capture().Save(w) }

// Capture returns what Save would write now.
func (s *Sessions) Capture() *Saved {
	saved := new(Saved)
	if s.progress.Version > 0 {
		saved.add([]byte(VersionMark))
	}
	length := make([]byte, 8)
	saved.add(length)
	start := saved.bytes
	b := appendPosition(nil, s.last)
	b = appendIDs(b, s.voters)
	b = appendUints(b, uint64(s.digest), s.compared.Index, s.compared.Sum, uint64(len(s.programs)))
	for _, id := range slices.Sorted(maps.Keys(s.programs)) {
		b = appendUints(b, uint64(id), uint64(len(s.programs[id])))
		for _, p := range s.programs[id] {
			b = appendUints(b, p.life, p.done, uint64(len(p.results)))
			for _, n := range slices.Sorted(maps.Keys(p.results)) {
				b = saved.appendResults(appendUints(b, n), p.results[n])
			}
		}
	}
	b = appendUints(b, uint64(len(s.clients)))
	for c := s.oldest; c != nil; c = c.newer {
		b = saved.appendResults(appendUints(b, c.id, c.number), c.results)
	}
	p := &s.progress
	if p.Revision > 0 {
		b = revisedProgress.append(b)
	} else if p.Version > 0 {
		b = p.append(b)
	}
	binary.LittleEndian.PutUint64(length, uint64(saved.bytes+len(b)-start))
	if p.Revision > 0 {
		revised := appendUints(p.append(nil), uint64(p.Revision), s.outside.evictions)
		b = append(appendFixed(b, uint64(len(revised))), revised...)
	}
	saved.add(b)
	return saved
}

// revisedProgress stands in the place of the true Progress above revision 0. No true one has a version without a step.
var revisedProgress = Progress{Version: revisedVersion}

func (p *Progress) append(b []byte) []byte {
	return appendUints(b, uint64(p.Version), p.Steps, uint64(p.Time), uint64(p.Alarm))
}

func (r *reader) progress() Progress {
	return Progress{Version: r.version(), Steps: r.uint(), Time: int64(r.uint()), Alarm: int64(r.uint())}
}

func appendResults(b []byte, results [][]byte) []byte {
	b = appendUints(b, uint64(len(results)))
	for _, r := range results {
		b = append(appendUints(b, uint64(len(r))), r...)
	}
	return b
}

func (r *reader) results() [][]byte {
	list := make([][]byte, r.count(1))
	for i := range list {
		list[i] = r.bytes()
	}
	return list
}

// Load replaces s by what Save wrote, and reads exactly these bytes. Restore reads a whole snapshot.
func (s *Sessions) Load(in io.Reader) error {
	b, err := readBlock(in)
	marked := err == nil && len(b) == 0
	if marked {
		rest := s.scratch[:len(VersionMark)-8]
		if _, err := io.ReadFull(in, rest); err != nil || string(rest) != VersionMark[8:] {
			return errSnapshot
		}
		b, err = readBlock(in)
	}
	if err != nil {
		return fmt.Errorf("cannot read the clients' results of a snapshot: %w", err)
	}
	r := reader{b: b}
	*s = Sessions{Rules: s.Rules, last: r.position(), voters: r.ids(), digest: uint32(r.uint()), compared: Digest{r.uint(), r.uint()}, programs: map[uint32][]*program{}}
	for range r.count(2) {
		id := r.id()
		list := make([]*program, r.count(3))
		for i := range list {
			list[i] = &program{life: r.uint(), done: r.uint(), results: map[uint64][][]byte{}}
			for range r.count(2) {
				n := r.uint()
				list[i].results[n] = r.results()
			}
		}
		s.programs[id] = list
	}
	for range r.count(3) {
		c := &client{id: r.uint(), number: r.uint(), results: r.results()}
		r.bad = r.bad || s.clients[c.id] != nil || c.id > s.last.index // an ID is the index of an earlier entry
		s.link(c)
	}
	if marked {
		s.progress = r.progress()
	}
	if s.progress == revisedProgress && !r.bad && len(r.b) == 0 {
		b, err = readBlock(in)
		r = reader{b: b, bad: err != nil}
		s.progress = r.progress()
		s.progress.Revision, s.outside.evictions = r.version(), r.uint()
		r.bad = r.bad || s.progress.Revision == 0 || s.progress.Version == 0
		if s.progress.Revision > Revision {
			r.b = nil // a later revision may have further fields, and Restore refuses it
		}
	}
	if r.bad || len(r.b) > 0 || s.last.index > maxCounter {
		return errSnapshot
	}
	return nil
}

// readBlock reads a length and as many bytes. A wrong length does not make it take more memory than there are
// bytes.
func readBlock(in io.Reader) (b []byte, err error) {
	var head [8]byte
	if _, err := io.ReadFull(in, head[:]); err != nil {
		return nil, err
	}
	step := int64(1 << 20)
	if s, ok := in.(*io.SectionReader); ok { // its size is known, so a long block need not be copied as it grows
		step = min(s.Size(), 1<<30)
	}
	for left := binary.LittleEndian.Uint64(head[:]); left > 0; {
		n := int(min(left, uint64(max(int(step), len(b)))))
		b = slices.Grow(b, n)[:len(b)+n]
		if _, err := io.ReadFull(in, b[len(b)-n:]); err != nil {
			return nil, err
		}
		left -= uint64(n)
	}
	return b, nil
}

// Tail returns a function that writes the part of a snapshot after the state of the machine. It writes the present state, and
// may run on another goroutine while entries are applied.
func (s *Sessions) Tail() func(io.Writer) error {
	if s.progress.Version == 0 {
		return func(io.Writer) error { return nil }
	}
	sessions := make([]session, 0, len(s.outside.byID))
	if s.outside.order != nil {
		for e := s.outside.order.Front(); e != nil; e = e.Next() {
			sessions = append(sessions, *e.Value.(*session))
		}
	}
	chunks, revision := append(slices.Clone(s.ring.full), s.ring.tail), s.progress.Revision
	return func(w io.Writer) (err error) {
		b, total := make([]byte, 8), uint64(0)
		write := func(block []byte) {
			if b, total = block[:8], total+uint64(len(block)); err == nil {
				binary.LittleEndian.PutUint64(block, uint64(len(block)-8))
				_, err = w.Write(block)
			}
		}
		write(appendUints(b, uint64(len(sessions)), uint64(len(chunks))))
		for i := range sessions {
			write(sessions[i].append(b, revision))
		}
		for i := range chunks {
			write(chunks[i].append(b))
		}
		if err == nil {
			_, err = w.Write(appendFixed(nil, total))
		}
		return err
	}
}

// Restore replaces s by the state in a snapshot, and returns the part that the machine has written. The error is ErrVersion if the program
// lacks the snapshot's version. The snapshot of entry 1 precedes all commands, so it fits all programs.
func (s *Sessions) Restore(snapshot *io.SectionReader) (machine io.Reader, err error) {
	if err := s.Load(snapshot); err != nil {
		return nil, err
	}
	err = s.Rules.check(s.progress.Version, s.progress.Revision, "the snapshot of entry", s.last.index)
	if err != nil && s.last.index > 1 {
		return nil, err
	}
	if s.progress.Version == 0 {
		return snapshot, nil
	}
	begin, _ := snapshot.Seek(0, io.SeekCurrent) // it cannot fail
	end := snapshot.Size() - 8
	if _, err := snapshot.ReadAt(s.scratch[:8], end); err != nil {
		return nil, err
	}
	n := int64(binary.LittleEndian.Uint64(s.scratch[:]))
	if n < 0 || n > end-begin || !s.loadTail(&readAhead{in: io.NewSectionReader(snapshot, end-n, n), buffer: make([]byte, min(n, 64<<10))}) {
		return nil, errSnapshot
	}
	return io.NewSectionReader(snapshot, begin, end-n-begin), nil
}

// readAhead saves two system calls for each session in a tail. A pure package may not import bufio.
type readAhead struct {
	in     io.Reader
	buffer []byte
	unread []byte // a part of buffer
}

func (r *readAhead) Read(b []byte) (int, error) {
	if len(r.unread) == 0 {
		n, err := r.in.Read(r.buffer)
		if n == 0 {
			return 0, err
		}
		r.unread = r.buffer[:n]
	}
	n := copy(b, r.unread)
	r.unread = r.unread[n:]
	return n, nil
}

// loadTail reads what Tail has written, and reports whether it was valid.
func (s *Sessions) loadTail(in io.Reader) bool {
	var r reader
	next := func() bool {
		b, err := readBlock(in)
		r = reader{b: b, bad: err != nil || r.bad || len(r.b) > 0}
		return !r.bad
	}
	next()
	sessions, chunks := r.uint(), r.uint()
	for ; sessions > 0 && next(); sessions-- {
		c := r.session(s.progress.Revision)
		r.bad = r.bad || s.outside.byID[c.ID] != nil || c.ID > s.last.index
		s.outside.add(c)
	}
	for i := uint64(0); i < chunks && next(); i++ {
		c := r.chunk()
		if i > 0 {
			r.bad = r.bad || c.before != s.ring.Last()
			s.ring.seal(s.Rules.KeepBytes)
		}
		s.ring.tail = c
	}
	return !r.bad && len(r.b) == 0
}
