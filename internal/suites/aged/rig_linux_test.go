package aged

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"stampede/evs"
	"stampede/evs/replica"
	"stampede/internal/replication"
	"stampede/internal/replication/journal"
	"stampede/internal/testkit/testenv"
)

var (
	command = []byte("a short command.")
	quiet   = slog.New(slog.DiscardHandler)
)

// counter is a machine whose result is the number of commands so far, followed by padding.
type counter struct {
	commands uint64
	result   []byte
}

func (c *counter) Apply([]byte) []byte {
	c.commands++
	binary.LittleEndian.PutUint64(c.result, c.commands)
	return c.result
}

func (c *counter) Snapshot(w io.Writer) error {
	return binary.Write(w, binary.LittleEndian, c.commands)
}
func (c *counter) Restore(r io.Reader) error { return binary.Read(r, binary.LittleEndian, &c.commands) }

// service is a replicated counter whose only voter is on processor 1.
type service struct {
	t        testing.TB
	root     string
	handle   func(evs.ProcessorID, ...evs.Group) *evs.Handle
	logBytes int64  // Options.LogBytes
	padding  int    // bytes that are added to each result
	commands uint64 // what the counter must have
}

// newService founds a service, and leaves no replica open.
func newService(t testing.TB, handle func(evs.ProcessorID, ...evs.Group) *evs.Handle) *service {
	s := &service{t: t, root: t.TempDir(), handle: handle, logBytes: 1 << 30}
	s.start(1).Close()
	return s
}

// newRealService is newService with two processors on the loopback interface.
func newRealService(t testing.TB) *service {
	peers := testenv.FreePorts(t, "127.0.0.1", 2)
	var processors []*evs.Processor
	for i, address := range peers {
		p, err := evs.New(evs.Config{ID: evs.ProcessorID(i + 1), Bind: address, Peers: peers, MTU: 1472, Logger: quiet, FailureTimeout: 10 * time.Second})
		testenv.Must(t, err)
		t.Cleanup(func() { p.Close() })
		testenv.Must(t, p.Start(t.Context()))
		processors = append(processors, p)
	}
	await(t, func() bool { return len(processors[0].Configuration().Members) == len(peers) })
	return newService(t, func(id evs.ProcessorID, _ ...evs.Group) *evs.Handle {
		h, err := processors[id-1].Handle(evs.HandleOptions{})
		testenv.Must(t, err)
		return h
	})
}

func await(t testing.TB, done func() bool) {
	t.Helper()
	for ctx := testenv.Context(t); !done(); time.Sleep(time.Millisecond) {
		testenv.Must(t, ctx.Err())
	}
}

func (s *service) dir(id evs.ProcessorID) string { return filepath.Join(s.root, fmt.Sprint(id)) }

func (s *service) open(id evs.ProcessorID) *replica.Replica {
	o := replica.Options{Name: "aged", Dir: s.dir(id), Voters: []evs.ProcessorID{1}, LogBytes: s.logBytes, Logger: quiet}
	r, err := replica.Open(s.t.Context(), s.handle(id), &counter{result: make([]byte, 8+s.padding)}, o)
	testenv.Must(s.t, err)
	s.t.Cleanup(func() { r.Close() })
	return r
}

// start opens a replica, and returns when it has answered a command.
func (s *service) start(id evs.ProcessorID) *replica.Replica {
	r := s.open(id)
	s.do(r)
	return r
}

// do gives a command, and checks that the replica has applied each earlier one once.
func (s *service) do(r *replica.Replica) {
	result, err := r.Do(s.t.Context(), command)
	testenv.Must(s.t, err)
	s.commands++
	if got := binary.LittleEndian.Uint64(result); got != s.commands {
		s.t.Fatalf("the replica has applied %d commands, want %d", got, s.commands)
	}
}

// compact takes a snapshot, after so many bytes that the replica keeps none of the earlier log for others.
func (s *service) compact(r *replica.Replica) {
	long := make([]byte, 128<<10)
	for range s.logBytes / 4 / int64(len(long)) {
		_, err := r.Do(s.t.Context(), long)
		testenv.Must(s.t, err)
		s.commands++
	}
	testenv.Must(s.t, r.Snapshot(s.t.Context()))
}

// age adds at least one log file to the closed replica 1, with n commands as a single caller leaves them: each in its
// own record. It encodes the records itself, because the journal would sync each. The replica must have its first log
// file still.
func (s *service) age(n int) {
	const saltAt, fileBytes = 16, 64 << 20
	for n > 0 {
		j, stored, err := journal.Open(s.t.Context(), s.dir(1), "")
		testenv.Must(s.t, err)
		testenv.Must(s.t, j.Close())
		name := s.lastLogFile()
		b, err := os.ReadFile(name)
		testenv.Must(s.t, err)
		b = slices.Grow(b, min(128*n, fileBytes+128))
		salt := binary.LittleEndian.Uint64(b[saltAt:])
		b = bytes.TrimSuffix(b, binary.LittleEndian.AppendUint64(nil, ^salt^uint64(len(b)-8))) // A record replaces the end mark.
		epoch, last, _ := stored.End()
		batch := replication.Batch(nil).Append(command)
		for ; n > 0 && len(b) < fileBytes; n-- {
			stored.Committed = last
			last++
			s.commands++
			binary.LittleEndian.PutUint64(batch[12:], last) // the serial number
			binary.LittleEndian.PutUint64(batch[20:], last) // the one below which all batches are done
			b = appendRecord(b, salt, stored.Head, epoch, batch)
		}
		testenv.Must(s.t, os.WriteFile(name, b, 0o600))
	}
}

func (s *service) lastLogFile() string {
	names, err := filepath.Glob(filepath.Join(s.dir(1), "log-*"))
	testenv.Must(s.t, err)
	return filepath.Join(s.dir(1), fmt.Sprint("log-", len(names)))
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// appendRecord appends a record with the entry after head.Committed to a log file; see record.go in package journal.
func appendRecord(b []byte, salt uint64, head replication.Head, epoch uint64, body []byte) []byte {
	const frameBytes, counts, noSnapshot, entries = 20, 1, 0, 1
	offset := len(b)
	b = append(b, make([]byte, frameBytes)...)
	b = binary.LittleEndian.AppendUint64(b, head.Lineage)
	for _, n := range []uint64{
		head.Promised, head.Committed, counts, noSnapshot, head.Committed + 1, entries,
		epoch, uint64(replication.Commands), uint64(len(body)),
	} {
		b = binary.AppendUvarint(b, n)
	}
	b = append(b, body...)
	frame, payload := b[offset:], b[offset+frameBytes:]
	binary.LittleEndian.PutUint64(frame, salt^uint64(offset))
	binary.LittleEndian.PutUint64(frame[8:], uint64(len(payload)))
	binary.LittleEndian.PutUint32(frame[16:], crc32.Update(crc32.Checksum(frame[:16], castagnoli), castagnoli, payload))
	return b
}
