package core

import (
	"encoding/binary"
	"testing"

	"stampede/batch"
	"stampede/internal/protocol/groups"
	"stampede/wire"
)

// joining returns an announcement of a program that joins n groups, in which no other program is.
func joining(handle, n int) *groups.Announcement {
	a := &groups.Announcement{Op: groups.Join, Handle: uint16(handle), Name: "test"}
	for i := range n {
		var g wire.Group
		binary.LittleEndian.PutUint64(g[:], uint64(handle)<<32|uint64(i+1))
		a.Groups = append(a.Groups, g)
	}
	return a
}

// A program joins all the groups that it names, or none: the others must not count it as a member
// of some while its own call has failed.
func TestAnnounceAllOrNothing(t *testing.T) {
	q, accepted := newQueue(t), 0
	for handle := 1; ; handle++ {
		if _, err := q.Announce(joining(handle, 1000)); err == groups.ErrTooMany {
			break
		} else if err != nil {
			t.Fatal(err)
		}
		accepted += 1000
	}
	var others groups.Table
	me := wire.Member{ID: 1, Incarnation: 1}
	others.Enter([]wire.Member{me}, []wire.Member{me}, [][]byte{q.Profile()})
	if n := len(others.Groups()); n != accepted || n < 16_000 {
		t.Errorf("the others know of %d groups, %d were accepted", n, accepted)
	}
}

// Announcements that wait for room take a bounded amount of memory, however often programs join.
func TestAnnounceWaitsForRoom(t *testing.T) {
	q := newQueue(t)
	q.Profile() // from now on, announcements are messages
	var err error
	joined := 0
	for ; err == nil && joined < 10_000; joined++ {
		if _, err = q.Announce(joining(1, 10)); err == nil {
			_, err = q.Announce(&groups.Announcement{Op: groups.End, Handle: 1})
		}
	}
	if err != batch.ErrFull || len(q.waiting) > 2 {
		t.Fatalf("after %d joins: %v, %d announcements wait", joined, err, len(q.waiting))
	}
	if _, err := q.Announce(&groups.Announcement{Op: groups.EndAll}); err != nil {
		t.Errorf("a processor that leaves: %v", err)
	}
	q.Repack(1000)
	ds := make([]batch.Datagram, 1000)
	n, _ := q.Take(ds)
	q.Release(ds[:n], nil)
	if _, err := q.Announce(joining(2, 10)); err != nil {
		t.Errorf("with room again: %v", err)
	}
}
