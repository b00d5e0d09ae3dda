// Package fromraft is the key-value store that docs/from-raft.md moves from HashiCorp's Raft to package replica.
// It exports nothing, because it is meant to be read and copied.
package fromraft

import (
	"encoding/json"
	"fmt"
	"hash/fnv"
	"io"
)

// A command gives a key a value, unless the key has one. JSON keeps only UTF-8, so create refuses other strings.
type command struct{ Key, Value string }

// These are the results of a command.
const (
	created   = "created"
	exists    = "exists"
	malformed = "malformed"
)

// store is the state machine. It needs no lock, because the replica never applies a command during a read.
type store map[string]string

func (s store) Apply(data []byte) []byte {
	var c command
	if json.Unmarshal(data, &c) != nil {
		return []byte(malformed) // The text of the error could differ between versions of Go.
	}
	if _, ok := s[c.Key]; ok {
		return []byte(exists)
	}
	s[c.Key] = c.Value
	return []byte(created)
}

func (s store) Snapshot(w io.Writer) error {
	return json.NewEncoder(w).Encode(s)
}

func (s store) Restore(r io.Reader) error {
	clear(s)
	return json.NewDecoder(r).Decode(&s)
}

// Digest lets the replicas notice a difference between their states that no result shows.
func (s store) Digest() (sum uint64) {
	for key, value := range s {
		h := fnv.New64a()
		fmt.Fprintf(h, "%q%q", key, value)
		sum += h.Sum64() // A sum does not depend on the order of the map.
	}
	return sum
}
