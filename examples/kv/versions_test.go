package main

import (
	"bytes"
	"fmt"
	"hash/crc32"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"stampede/evs/replica"
	"stampede/internal/testkit/testenv"
)

// apply applies a batch as a replica does at a version.
func apply(s *store, version int, batch []byte) []byte {
	if version == 0 {
		return s.Apply(batch)
	}
	return s.Step(&replica.Step{Cause: replica.Command, Version: version}, batch)
}

// randomCommands returns some commands that a server would submit.
func randomCommands(r *rand.Rand) []byte {
	var b batch
	for range 1 + r.IntN(10) {
		var args [][]byte
		for _, word := range words(r) {
			args = append(args, []byte(word))
		}
		if c, problem := find(args); problem == "" {
			b.add(args, c.kind)
		}
	}
	return b.commands
}

// The commands of a version and their rules never change. The checksum of version 0 was computed with release 0.2.0.
// If this test fails, keep the old behavior, and give the new one a new version.
func TestRulesAreFixed(t *testing.T) {
	for version, want := range [newestVersion + 1]uint32{0xa4281fa3, 0xa4281fa3, 0xa4281fa3} {
		r := rand.New(rand.NewPCG(1, 2))
		s, sum := &store{}, crc32.NewIEEE()
		for _, name := range slices.Sorted(maps.Keys(commands)) {
			if commands[name].kind != connection {
				fmt.Fprintf(sum, "%s", apply(s, version, at(0, encode(name))))
			}
		}
		for i := range int64(2000) {
			fmt.Fprintf(sum, "%s %d", apply(s, version, at(i*1_000_000, randomCommands(r))), s.Digest())
		}
		if got := sum.Sum32(); got != want {
			t.Errorf("version %d: the checksum of the replies and the states is %#x, want %#x", version, got, want)
		}
	}
}

// Another client makes a value longer after the server has admitted a transaction that reads it.
func TestTransactionIsWholeWhenValuesGrow(t *testing.T) {
	for version := 1; version <= newestVersion; version++ {
		s := &store{}
		transaction := slices.Concat(encode("SET", "from", "1"), bytes.Repeat(encode("GET", "k"), 80), encode("SET", "to", "1"))
		if got := apply(s, version, at(0, transaction)); bytes.Contains(got, []byte("-ERR")) || s.keys != 2 {
			t.Fatalf("with a short value: %q", got)
		}
		apply(s, version, at(0, slices.Concat(encode("FLUSHALL"), encode("SET", "k", strings.Repeat("x", 900_000)))))
		if got := apply(s, version, at(0, transaction)); string(got) != strings.Repeat("-"+errTooMuch+"\r\n", 82) || s.keys != 1 {
			t.Errorf("with a long value, there are %d keys after the replies %.200q", s.keys, got)
		}
	}
}

// If replies were longer than their estimate, a transaction could be cut after all.
func TestEstimateIsAnUpperLimit(t *testing.T) {
	check := func(s *store, commands []byte) {
		e, limit := estimate{dry: run{store: s, now: s.now, dry: true}}, 0
		for args, size := range parse(commands) {
			limit += e.next(args, size)
		}
		if got := s.Apply(at(0, commands)); len(got) > limit {
			t.Fatalf("%q: the replies have %d bytes, and the estimate is %d", commands, len(got), limit)
		}
	}
	r, s := seeded(t), &store{}
	for range 2000 {
		check(s, randomCommands(r))
	}
	long := strings.Repeat("x", 10_000)
	for part(long) <= part("b") {
		long += "x"
	}
	s = &store{}
	s.Apply(at(0, encode("MSET", "b", "", long, "")))
	check(s, slices.Concat(encode("DEL", "b"), encode("SCAN", "0", "COUNT", "1"))) // without b, the scan reaches the long key
}

// A trial leaves the store as it is, and finds the very length of the replies.
func TestTrialIsExact(t *testing.T) {
	testenv.NotShort(t)
	r, s := seeded(t), &store{}
	for i := range int64(300) {
		s.Apply(at(i*1_000_000, nil))
		commands, before, digest := randomCommands(r), contents(s), s.Digest()
		next, length := s.trial(), 0
		for args, size := range parse(commands) {
			length += next(args, size)
		}
		if after := contents(s); after != before || s.Digest() != digest {
			t.Fatalf("the trial of %q has changed\n%s\nto\n%s", commands, before, after)
		}
		if got := s.Apply(at(0, commands)); len(got) != length {
			t.Fatalf("%q: the replies have %d bytes, and in the trial %d", commands, len(got), length)
		}
	}
}

// Version 1 has refused these transactions, so it must do so for ever.
func TestShortRepliesAboutLongValuesAreNotRefused(t *testing.T) {
	_, address := open(t, 1)
	long := strings.Repeat("x", 300_000)
	set := encode("SET", "k", long)
	for what, c := range map[string]struct{ first, often []byte }{
		"a range":          {set, encode("GETRANGE", "k", "4", "7")},
		"a replaced value": {slices.Concat(set, encode("SET", "k", "1")), encode("GET", "k")},
		"a deleted value":  {slices.Concat(set, encode("DEL", "k")), encode("MGET", "k")},
		"a refused value":  {encode("SET", "absent", long, "XX"), encode("GET", "absent")},
		"the key":          {set, encode("KEYS", "k")},
		"a field's name":   {encode("HSET", "h", "f", long), encode("HKEYS", "h")},
		"another hash":     {encode("HSET", "h", "f", long), encode("HGET", "other", "f")},
	} {
		commands := slices.Concat(c.first, bytes.Repeat(c.often, 300))
		if got := replies(t, address, "MULTI\r\n"+string(commands)+"EXEC\r\nQUIT\r\n"); strings.Contains(got, "-ERR") {
			t.Errorf("%s: the server refuses the transaction", what)
		}
		for version := range newestVersion + 1 {
			if got := apply(&store{}, version, at(0, commands)); bytes.Contains(got, []byte("-ERR")) != (version == 1) {
				t.Errorf("%s, version %d: %.100q", what, version, got)
			}
		}
	}
}

func TestSnapshotOfNewerProgramIsRefused(t *testing.T) {
	if err := new(store).Restore(bytes.NewReader(at(0, encode("RPUSH", "list", "a")))); err == nil {
		t.Error("a snapshot with an unknown command is accepted")
	}
}
