package main

import (
	"container/heap"
	"context"
	"errors"
	"iter"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/tidwall/redcon"
)

// A short command can have a long reply, and every replica builds the replies to all commands in the log. So a server computes their
// length before it submits a batch. It leaves out the commands whose replies would be too long, and waits while other clients use the
// memory for replies. Values can grow while the batch is on its way, so from version 1 on each replica computes the length again. That
// makes the computation a part of the rules: see newestVersion.
//
// An estimate is quick, but can be far too high. So except at version 1, a batch that it refuses gets a trial, which is exact.

// sizer returns an upper limit for the reply to the next command of a batch, which has size bytes.
type sizer func(args [][]byte, size int) int

// trial returns a sizer that runs the commands on a copy of the store. It copies only what they change.
func (s *store) trial() sizer {
	t := &run{store: &store{now: s.now, parts: s.parts, keys: s.keys, generation: -1}, now: s.now, dry: true}
	var copied [parts]bool
	return func(args [][]byte, _ int) int {
		if commands[name(args)].kind >= removes {
			for _, key := range keysOf(args) {
				p := part(string(key))
				if !copied[p] {
					t.parts[p], copied[p] = maps.Clone(t.parts[p]), true
				}
				if v := t.parts[p][string(key)]; v != nil && v == s.parts[p][v.key] {
					c := *v
					t.parts[p][c.key], c.text = &c, slices.Clip(c.text)
					if c.deadline != 0 {
						heap.Push(&t.expiry, &c)
					}
				}
			}
		}
		return t.measure((*run).one, args)
	}
}

func (s *store) estimate() sizer { return (&estimate{dry: run{store: s, now: s.now, dry: true}}).next }

// estimate computes upper limits for the replies to the commands of a batch, without changing the store.
type estimate struct {
	dry     run
	longest map[string]int // bytes by which the batch's commands may have lengthened a value, by name of its key or field
	added   map[string]int // bytes that the batch's commands may have added to a hash, by its key
	written int            // total size in bytes of the batch's writing commands so far
}

// errorBytes is the length of an error or a number as a reply, without the words of the command that it repeats.
const errorBytes = 128

// next returns the limit for the next command, which has size bytes.
func (e *estimate) next(args [][]byte, size int) int {
	c, problem := find(args)
	command, n := name(args), errorBytes+size
	switch {
	case problem != "":
		return n
	case c.kind <= reads:
		n += e.dry.measure(c.run, args)
	case returnsData(args):
		n += e.dry.measure(get, args[:2]) + e.longest[string(args[1])]
	}
	switch command {
	case "get", "getrange", "mget", "hget", "hmget":
		for _, key := range args[1:] {
			n = min(n+e.longest[string(key)], maxRepeated) // so that 32 bits are enough
		}
	case "hgetall", "hkeys", "hvals":
		n += e.added[string(args[1])]
	case "keys", "scan":
		n += e.written
	}
	if c.kind >= removes {
		e.dry.removed += int64(len(args) - 1)
	}
	if c.kind == writes {
		e.write(command, args, size)
	}
	return n
}

// write notes how a command may make values longer.
func (e *estimate) write(command string, args [][]byte, size int) {
	const framing = 32 // bytes allowed for a number as a value, and for the protocol's framing around a value in a reply
	if e.longest == nil {
		e.longest, e.added = map[string]int{}, map[string]int{}
	}
	e.written += size
	pairs := args[1:]
	switch command {
	case "append":
		e.longest[string(args[1])] += len(args[2]) + framing
		return
	case "setex", "psetex":
		pairs = [][]byte{args[1], args[3]}
	case "incr", "decr":
		pairs = [][]byte{args[1], nil}
	case "hset", "hmset", "hsetnx", "hincrby":
		pairs = args[2:]
		e.added[string(args[1])] += size + framing
	}
	for ; len(pairs) > 1; pairs = pairs[2:] {
		e.longest[string(pairs[0])] = max(e.longest[string(pairs[0])], len(pairs[1])+framing)
	}
}

// returnsData reports whether the reply to a command can contain keys or values of the store.
func returnsData(args [][]byte) bool {
	switch name(args) {
	case "get", "getdel", "getrange", "getset", "mget", "hget", "hmget", "hgetall", "hkeys", "hvals", "keys", "scan":
		return true
	case "set":
		return len(args) > 3 && slices.ContainsFunc(args[3:], func(option []byte) bool { return strings.EqualFold(string(option), "get") })
	}
	return false
}

// fit returns the first commands of a batch whose replies have at most maxReply bytes together, and that number of bytes. It never
// returns a part of a transaction.
func fit(b *batch, next sizer) (first batch, replyBytes int) {
	first = batch{commands: b.commands[:clockBytes], kind: b.kind}
	joined, count, end, total := b.joined, 0, clockBytes, 0
	for args, size := range parse(b.commands[clockBytes:]) {
		if total += next(args, size); total > maxReply {
			break
		}
		count, end = count+1, end+size
		for len(joined) > 0 && joined[0].end <= count {
			joined = joined[1:]
		}
		if len(joined) == 0 || count <= joined[0].begin {
			first.commands, first.count, replyBytes = b.commands[:end], count, total
		}
	}
	return first, replyBytes
}

// fitsWhole returns the number of commands in a batch of the log, and whether their replies surely have at most maxReply bytes together.
func (s *store) fitsWhole(commands []byte, version int) (count int, fits bool) {
	hasData := false
	for args := range parse(commands) {
		count++
		hasData = hasData || returnsData(args)
	}
	fitsBy := func(next sizer) bool {
		total := 0
		for args, size := range parse(commands) {
			if total += next(args, size); total > maxReply {
				return false
			}
		}
		return true
	}
	return count, !hasData || fitsBy(s.estimate()) || version >= 2 && fitsBy(s.trial())
}

// parse yields the words and the size in bytes of each command that batch.add has written.
func parse(commands []byte) iter.Seq2[[][]byte, int] {
	return func(yield func([][]byte, int) bool) {
		var args [][]byte
		for rest := commands; len(rest) > 0; {
			size := len(rest)
			complete, err := false, error(nil)
			complete, args, _, rest, err = redcon.ReadNextCommand(rest, args)
			if !complete || err != nil || !yield(args, size-len(rest)) {
				return
			}
		}
	}
}

// budget limits the memory for replies that are being built to maxReply bytes for all clients together.
type budget struct {
	mu    sync.Mutex
	used  int
	freed chan struct{} // closed when memory for replies is released; nil if no client waits for it
}

// smallReply is the length up to which replies are not counted, so that they never wait.
const smallReply = 16 << 10

// take reserves n bytes and returns nil. If there is no room, it returns a channel that is closed when there may be.
func (b *budget) take(n int) <-chan struct{} {
	if n <= smallReply {
		return nil
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.used+n <= maxReply {
		b.used += n
		return nil
	}
	if b.freed == nil {
		b.freed = make(chan struct{})
	}
	return b.freed
}

// release returns n bytes that take has reserved.
func (b *budget) release(n int) {
	if n <= smallReply {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.used -= n
	if b.freed != nil {
		close(b.freed)
		b.freed = nil
	}
}

var errBusy = errors.New("the replies to other clients need all the memory that there is for replies")

// admit returns the first commands of a batch that may run, and the bytes that it has reserved in s.replies for them.
func (s *server) admit(ctx context.Context, b *batch) (first batch, reserved int, err error) {
	if !b.returnsData {
		return *b, 0, nil
	}
	newSizer, exact := s.store.estimate, false
	measure := func() { first, reserved = fit(b, newSizer()) }
	for {
		// This replica may lack long values that the client has written at another one. A transaction that writes must not be
		// misjudged for that reason, so it pays for a round trip.
		if len(b.joined) == 0 || b.kind <= reads {
			s.replica.Peek(measure)
		} else if err := s.replica.Read(ctx, measure); err != nil {
			return batch{}, 0, err
		}
		if first.count < b.count && !exact && s.replica.Status().Version != 1 {
			newSizer, exact = s.store.trial, true
			continue
		}
		freed := s.replies.take(reserved)
		if freed == nil {
			return first, reserved, nil
		}
		select {
		case <-freed: // values may have grown meanwhile, so they are measured again
		case <-ctx.Done():
			return batch{}, 0, errBusy
		}
	}
}
