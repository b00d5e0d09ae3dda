package main

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
)

// Commands whose replies would be too long have no effect, and neither has the rest of their transaction.
func TestLongReplies(t *testing.T) {
	_, address := open(t, 1)
	c, long := dial(t, address), strings.Repeat("x", 900_000)
	c.do(t, "SET", "k", long)
	c.do(t, "HSET", "h", "f", long)
	for what, middle := range map[string]string{
		"GET":         strings.Repeat("GET k\r\n", 80),
		"MGET":        "MGET" + strings.Repeat(" k", 4000) + "\r\n",
		"HMGET":       "HMGET h" + strings.Repeat(" f", 4000) + "\r\n",
		"HGETALL":     strings.Repeat("HGETALL h\r\n", 80),
		"GETRANGE":    strings.Repeat("GETRANGE k 0 -1\r\n", 80),
		"SET NX GET":  strings.Repeat("SET k 1 NX GET\r\n", 80),
		"a new value": string(encode("SET", "new", long)) + strings.Repeat("GET new\r\n", 80),
		"a new field": string(encode("HSET", "new", "f", long)) + strings.Repeat("HVALS new\r\n", 80),
		"a new key":   string(encode("SET", long, "")) + strings.Repeat("KEYS *\r\n", 80),
		"APPEND":      strings.Repeat("APPEND new "+long[:1000]+"\r\nGET new\r\n", 400),
	} {
		got := replies(t, address, "INCR before\r\nMULTI\r\nSET from 1\r\n"+middle+"SET to 1\r\nEXEC\r\nQUIT\r\n")
		if !strings.HasPrefix(got, ":") || !strings.Contains(got, errTooMuch) {
			t.Errorf("%s: %.100q", what, got)
		}
		if got := c.do(t, "EXISTS", "from", "to", "new"); got != ":0\r\n" {
			t.Fatalf("%s: a part of the transaction was applied: %q", what, got)
		}
	}
	if got := replies(t, address, "MGET"+strings.Repeat(" k", 80)+"\r\nQUIT\r\n"); !strings.HasPrefix(got, "-"+errTooMuch) {
		t.Errorf("MGET alone: %.100q", got)
	}
	if got := replies(t, address, "MULTI\r\n"+strings.Repeat("SET a 12345678901234567890\r\nGET a\r\n", 5000)+"EXEC\r\nQUIT\r\n"); strings.Contains(got, "-ERR") {
		t.Error("a long transaction with short replies is refused")
	}
}

// The log of version 0.2.0 may have a command whose reply no replica can build. It changes the state as it would have there.
func TestLongReplyInTheLog(t *testing.T) {
	var s store
	apply := func(commands ...[]byte) string {
		return string(s.Apply(slices.Concat(make([]byte, clockBytes), slices.Concat(commands...))))
	}
	apply(encode("SET", "k", strings.Repeat("x", 900_000)))
	got := apply(encode("SET", "a", "1"), encode(append([]string{"MGET"}, slices.Repeat([]string{"k"}, 4000)...)...), encode("SET", "b", "1"))
	if !strings.HasPrefix(got, "+OK\r\n-"+errTooMuch) || apply(encode("MGET", "a", "b")) != "*2\r\n$1\r\n1\r\n$-1\r\n" {
		t.Errorf("%.200q", got)
	}
}

// Long replies wait until other clients have released the memory for theirs. Short ones do not.
func TestBudgetForReplies(t *testing.T) {
	s, address := open(t, 1)
	c := dial(t, address)
	c.do(t, "SET", "long", strings.Repeat("x", 2*smallReply))
	s.replies.take(maxReply)
	if got := c.do(t, "GET", "short"); got != "$-1\r\n" {
		t.Errorf("%q", got)
	}
	var b batch
	b.reset()
	b.add([][]byte{[]byte("GET"), []byte("long")}, reads)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, _, err := s.admit(ctx, &b); !errors.Is(err, errBusy) {
		t.Errorf("without memory: %v", err)
	}
	go s.replies.release(maxReply)
	if first, reserved, err := s.admit(t.Context(), &b); err != nil || first.count != 1 || reserved < 2*smallReply {
		t.Errorf("%d commands, %d bytes, %v", first.count, reserved, err)
	}
}

// What the server does not do is an error.
func TestNothingIsIgnored(t *testing.T) {
	_, address := open(t, 1)
	c := dial(t, address)
	for _, command := range []string{"CONFIG SET requirepass x", "CONFIG REWRITE", "CONFIG SET maxmemory 1", "CONFIG SET appendonly yes save", "CLIENT SETNAME", "CLIENT SETNAME " + strings.Repeat("x", 2000)} {
		if got := c.do(t, strings.Fields(command)...); !strings.HasPrefix(got, "-ERR ") {
			t.Errorf("%.40s: %q", command, got)
		}
	}
	c.do(t, "CLIENT", "SETNAME", "me")
	if got := c.do(t, "CLIENT", "GETNAME"); got != "$2\r\nme\r\n" {
		t.Errorf("CLIENT GETNAME: %q", got)
	}
}
