package main

import (
	"bufio"
	"bytes"
	"container/heap"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"maps"
	"slices"
	"strconv"

	"github.com/tidwall/redcon"

	"stampede/evs/replica"
)

// store is the state, the same at all replicas: it is a replica.Stepper.
//
// Its clock is the greatest time in any command so far. Each command carries the time on which the replicas agree (service.Clock),
// so all replicas have the same clock at the same place in the log, and remove a key there when it expires. For example:
//
//	12:00:00  SET a 1 EX 10   a expires at 12:00:10
//	12:00:09  INCR a          2
//	12:00:10  SET b 2         first a is removed, at all replicas
//
// So the store has no key whose time has come by its clock.
type store struct {
	now    int64                    // the store's clock: the greatest time in any command so far, in milliseconds since 1970
	parts  [parts]map[string]*value // values by key, sharded by the key's hash; SCAN returns one shard after the other
	keys   int
	bytes  int64  // approximate memory of all keys and values, in bytes
	sum    uint64 // sum of the checksums of all values, which the replicas compare; see Digest
	expiry expiry
	// generation counts the calls of Freeze. A hash of another generation may share its map with a snapshot or a trial.
	generation int32
}

// value is the value of a key: a string, or a hash if it has fields.
type value struct {
	key        string
	text       []byte
	fields     map[string][]byte
	bytes      int    // approximate memory of this key and its value, in bytes
	deadline   int64  // time at which the key expires, in milliseconds since 1970; 0 if it never does
	generation int32  // generation of the store in which the map of fields was made
	place      int32  // index of the value in the heap store.expiry; valid only if it has a deadline
	hash       uint32 // CRC-32 of the key, which is mixed into the value's checksums
	crc        uint32 // CRC-32C of the string value, kept so that APPEND can extend it
	textSum    uint64 // contribution of the string value to the store's checksum
	sum        uint64 // contribution of the whole value, with its fields and deadline, to the store's checksum
}

const (
	parts      = 4096
	overhead   = 128 // approximate bytes of bookkeeping for each key or hash field, beyond its contents
	mapBytes   = 256 // approximate bytes that even the map of a small hash takes beyond that
	clockBytes = 8
)

// newestVersion is the newest version of the rules. Replicas of different programs apply the same log, so the effect and the reply of a
// command never change within a version. A change, and also a new command, needs a new version and a test of replica.Step.Version.
//
//	0  When the replies to a batch have passed maxReply, its remaining commands are refused, even within a transaction.
//	1  A batch whose replies could pass maxReply by an estimate is refused as a whole.
//	2  A batch is refused only if its replies would really pass maxReply.
const newestVersion = 2

// Apply runs a batch of commands that one client has sent together, by the rules of version 0. The time comes first, then the commands
// in the format of the Redis protocol. The result has their replies.
func (s *store) Apply(batch []byte) []byte {
	r, commands := s.begin(batch)
	r.all(commands)
	return r.reply
}

// Step replaces Apply from version 1 on. A batch has the same format in both, because the version can change while it is on its way.
func (s *store) Step(step *replica.Step, batch []byte) []byte {
	if step.Cause != replica.Command {
		return nil
	}
	r, commands := s.begin(batch)
	if count, fits := s.fitsWhole(commands, step.Version); !fits {
		return bytes.Repeat(redcon.AppendError(nil, errTooMuch), count)
	}
	r.all(commands)
	return r.reply
}

// begin advances the clock to the time of a batch, and removes the keys that have expired.
func (s *store) begin(batch []byte) (r run, commands []byte) {
	s.now = max(s.now, int64(binary.LittleEndian.Uint64(batch)))
	for s.due(s.now) {
		s.remove(s.expiry[0])
	}
	return run{store: s, now: s.now}, batch[clockBytes:]
}

// read runs commands that change nothing, at a time by the clock of this host. It returns false if a key has expired by
// that clock, and not yet in the store. Then the commands have to go into the log, so that all replicas learn the time.
func (s *store) read(clock int64, commands []byte) (reply []byte, ok bool) {
	r := run{store: s, now: max(s.now, clock)}
	r.all(commands)
	return r.reply, !r.expired
}

// due reports whether a key has expired at a time.
func (s *store) due(now int64) bool { return len(s.expiry) > 0 && s.expiry[0].deadline <= now }

func part(key string) int { return int(crc32.ChecksumIEEE([]byte(key)) % parts) }

func (s *store) add(key string) *value {
	p := &s.parts[part(key)]
	if *p == nil {
		*p = map[string]*value{}
	}
	v := &value{key: key, generation: s.generation, hash: crc32.ChecksumIEEE([]byte(key))}
	(*p)[key] = v
	s.keys++
	s.grow(v, len(key)+overhead)
	return v
}

func (s *store) remove(v *value) {
	s.clearDeadline(v)
	delete(s.parts[part(v.key)], v.key)
	s.keys--
	s.grow(v, -v.bytes)
	s.count(v, -v.sum)
}

func (s *store) grow(v *value, bytes int) {
	v.bytes += bytes
	s.bytes += int64(bytes)
}

// setText sets a string. The value keeps text.
func (s *store) setText(v *value, text []byte) {
	s.setSummed(v, text, crc32.Checksum(text, castagnoli))
}

// appendText adds to the end of a string, and returns its length.
func (s *store) appendText(v *value, text []byte) int {
	s.setSummed(v, append(v.text, text...), crc32.Update(v.crc, castagnoli, text))
	return len(v.text)
}

func (s *store) setSummed(v *value, text []byte, crc uint32) {
	s.grow(v, len(text)-len(v.text))
	s.count(v, -v.textSum)
	v.text, v.crc, v.textSum = text, crc, mix(v.hash, 1, uint64(crc))
	s.count(v, v.textSum)
}

func (s *store) setField(v *value, field string, text []byte) (added bool) {
	added = !s.removeField(v, field)
	s.grow(v, len(field)+len(text)+overhead)
	v.fields[field] = slices.Clone(text)
	s.count(v, v.fieldSum(field, text))
	return added
}

func (s *store) removeField(v *value, field string) (removed bool) {
	if v.generation != s.generation {
		v.fields, v.generation = maps.Clone(v.fields), s.generation
	}
	old, removed := v.fields[field]
	if removed {
		s.grow(v, -len(field)-len(old)-overhead)
		delete(v.fields, field)
		s.count(v, -v.fieldSum(field, old))
	}
	return removed
}

// setDeadline sets when a value expires. If the time has passed, the value is removed.
func (s *store) setDeadline(v *value, deadline int64) {
	s.clearDeadline(v)
	if deadline <= s.now {
		s.remove(v)
		return
	}
	v.deadline = deadline
	s.count(v, v.deadlineSum())
	heap.Push(&s.expiry, v)
}

// clearDeadline lets a value stay until it is removed.
func (s *store) clearDeadline(v *value) {
	if v.deadline != 0 {
		heap.Remove(&s.expiry, int(v.place))
		s.count(v, -v.deadlineSum())
		v.deadline = 0
	}
}

// expiry has the values with a deadline, as a heap: the next one is the first.
type expiry []*value

func (e expiry) Len() int           { return len(e) }
func (e expiry) Less(i, j int) bool { return e[i].deadline < e[j].deadline }
func (e expiry) Swap(i, j int) {
	e[i], e[j] = e[j], e[i]
	e[i].place, e[j].place = int32(i), int32(j)
}
func (e *expiry) Push(v any) {
	v.(*value).place = int32(len(*e))
	*e = append(*e, v.(*value))
}
func (e *expiry) Pop() any {
	last := len(*e) - 1
	v := (*e)[last]
	(*e)[last] = nil
	*e = (*e)[:last]
	return v
}

// Snapshot writes the state. Package replica calls Freeze instead.
func (s *store) Snapshot(w io.Writer) error { return s.Freeze()(w) }

// frozen is what a snapshot needs of a value.
type frozen struct {
	key      string
	text     []byte
	fields   map[string][]byte
	deadline int64
}

// Freeze returns a function that writes the state as it is now, while further commands are applied. These copy the map of a hash
// before they change it. They never change the bytes of a text, but replace them or append to them.
func (s *store) Freeze() (snapshot func(io.Writer) error) {
	s.generation++
	now, values := s.now, make([]frozen, 0, s.keys)
	for _, part := range s.parts {
		for _, v := range part {
			values = append(values, frozen{v.key, v.text, v.fields, v.deadline})
		}
	}
	return func(w io.Writer) error { return write(w, now, values) }
}

// write writes the clock, and commands that make the values.
func write(w io.Writer, now int64, values []frozen) error {
	err := binary.Write(w, binary.LittleEndian, now)
	var b []byte
	command := func(last []byte, words ...string) {
		b = redcon.AppendArray(b[:0], len(words)+1)
		for _, word := range words {
			b = redcon.AppendBulkString(b, word)
		}
		b = redcon.AppendBulk(b, last)
		if err == nil {
			_, err = w.Write(b)
		}
	}
	for i, v := range values {
		values[i] = frozen{} // commands may have replaced the value, which is garbage then
		if v.fields == nil {
			command(v.text, "SET", v.key)
		}
		for field, text := range v.fields {
			command(text, "HSET", v.key, field)
		}
		if v.deadline != 0 {
			command(strconv.AppendInt(nil, v.deadline, 10), "PEXPIREAT", v.key)
		}
	}
	return err
}

// Restore runs the commands that Snapshot has written.
func (s *store) Restore(in io.Reader) error {
	*s = store{}
	if err := binary.Read(in, binary.LittleEndian, &s.now); err != nil {
		return err
	}
	var args [][]byte
	commands := bufio.NewScanner(in) // the Reader of redcon would keep all that it has read
	commands.Buffer(make([]byte, 64<<10), maxText+2*maxCommand)
	commands.Split(func(b []byte, atEnd bool) (int, []byte, error) {
		complete, command, rest, problem := next(b, args)
		if args = command; problem != "" || complete && len(args) == 0 || !complete && atEnd && len(b) > 0 {
			return 0, nil, errors.New("the snapshot is damaged: it has a command that is not valid")
		} else if !complete {
			return 0, nil, nil
		}
		return len(b) - len(rest), b[:0], nil
	})
	for commands.Scan() {
		r := run{store: s, now: s.now}
		if r.one(args); r.reply[0] == '-' {
			return fmt.Errorf("the snapshot is damaged, or needs a newer program: %s", bytes.TrimSpace(r.reply[1:]))
		}
	}
	return commands.Err()
}
