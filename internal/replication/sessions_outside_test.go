package replication

import (
	"bytes"
	"errors"
	"hash/crc32"
	"slices"
	"strings"
	"sync"
	"testing"
)

var revisedSwitch = note{kind: switchNote, time: 100, version: 1, revision: 1, epoch: 1, voters: []uint32{1, 2}}

// revised returns a machine at revision 1 that watches all sessions.
func revised() *stepper {
	s := newStepper(Versions{0, 1, Revision})
	s.give(Commands, 0, 0, revisedSwitch)
	s.watch = true
	return s
}

// tooLong returns a result whose memory nobody touches.
var tooLong = sync.OnceValue(func() []byte { return make([]byte, maxResult+1) })

// restored returns another replica with the state of s.
func (s *stepper) restored(t *testing.T) *stepper {
	other := newStepper(Versions{0, 1, Revision})
	if _, err := other.restore(s.snapshot()); err != nil {
		t.Fatal(err)
	}
	other.serial = s.serial
	return other
}

// hold lets a session hold results of that size, without their memory.
func (s *stepper) hold(id uint64, size int) {
	c := s.outside.find(SessionKey{ID: id})
	s.outside.count(c, -1)
	c.bytes = size
	s.outside.count(c, 1)
	s.send(id, 1, 0)
}

func (s *stepper) wantSessions(t *testing.T, when string, kept, evicted []uint64) {
	t.Helper()
	for _, id := range slices.Concat(kept, evicted) {
		if _, ok := s.IdentityOf(SessionKey{ID: id}); ok != slices.Contains(kept, id) {
			t.Errorf("%s: session %d is kept: %v; want %v kept and %v evicted", when, id, ok, kept, evicted)
		}
	}
}

func TestOversizedResultEndsOnlyItsSession(t *testing.T) {
	s := revised()
	other, id := s.open(), s.openAs("alice")
	s.send(other, 1, 0, "a")
	check := func(a Answer, results string) {
		t.Helper()
		if got := string(bytes.Join(a.Results, []byte(","))); got != results || !errors.Is(a.Err, ErrTooLong) || !strings.Contains(a.Err.Error(), "command 3 ") {
			t.Errorf("the answer is %q, %v; want %q and ErrTooLong for command 3", got, a.Err, results)
		}
	}
	check(s.send(id, 1, 0, "a", "b", "long", "c"), "a,b")
	if !slices.Equal(s.ended, []string{"alice"}) || s.outside.bytes > 200 {
		t.Errorf("the sessions of %q have ended, and all hold %d bytes", s.ended, s.outside.bytes)
	}

	s = s.restored(t) // the client resends after a failover
	if a := s.send(id, 1, 0, "a", "b"); len(a.Results) != 2 || a.Err != nil {
		t.Errorf("the earlier commands get %+v", a)
	}
	check(s.send(id, 2, 1, "b", "long"), "b")
	check(s.send(id, 2, 1, "b", "long", "c"), "b")
	check(s.send(id, 3, 2, "long", "c"), "")
	check(s.send(id, 4, 2, "c"), "")
	if last := s.give(Commands, id, 0, note{kind: retireNote}).Last; last != 3 || len(s.causes) != 0 {
		t.Errorf("the last command is %d, and the machine has taken the steps %v again", last, s.causes)
	}
	if a := s.send(other, 2, 1, "b"); a.Err != nil {
		t.Errorf("the other session gets %v", a.Err)
	}
}

func TestOnlySessionsThatHoldMuchAreEvictedForResults(t *testing.T) {
	s := revised()
	idle, small, medium, large, larger := s.open(), s.open(), s.open(), s.open(), s.open()
	s.hold(small, smallSession)
	s.hold(medium, maxSessionBytes)
	s.hold(large, maxResult+resultOverhead)
	s.open()
	s.wantSessions(t, "after the longest result", []uint64{idle, small, medium, large}, nil)
	s.hold(larger, largeSession+1)
	s.wantSessions(t, "after a second long one", []uint64{idle, small, medium, larger}, []uint64{large})
	var many []uint64
	for range maxResultBytes/maxSessionBytes - 1 {
		many = append(many, s.open())
		s.hold(many[len(many)-1], maxSessionBytes)
	}
	s.wantSessions(t, "after many full sessions", append(many, idle, small, larger), []uint64{medium})
}

func TestClientWithMostSessionsIsEvictedFirst(t *testing.T) {
	s := revised()
	alice, first, second, retired := s.openAs("alice"), s.openAs("bob"), s.openAs("bob"), s.openAs("carol")
	s.send(first, 1, 0, "a")
	s.send(second, 1, 0)
	for range maxSessions - 4 {
		s.openAs("bob")
	}
	s.give(Commands, retired, 0, note{kind: retireNote})
	s = s.restored(t)
	s.openAs("bob")
	s.wantSessions(t, "at the limit", []uint64{alice, first}, []uint64{retired})
	s.openAs("carol")
	s.wantSessions(t, "without retired ones", []uint64{alice, second}, []uint64{first})
	if !slices.Equal(s.ended, []string{"bob"}) { // its client never retired it
		t.Errorf("the machine hears of the end of %q, want only the watched session", s.ended)
	}
}

func TestRetiredAndOpenSessionsDoNotEvictEachOther(t *testing.T) {
	s := revised()
	retire := func(id uint64) uint64 { return s.give(Commands, id, 0, note{kind: retireNote}).Last }
	retired, idle, first := s.openAs("bob"), s.openAs("alice"), s.openAs("bob")
	s.send(retired, 1, 0, "a", "b")
	retire(retired)
	s.send(first, 1, 0)
	s.progress.Revision = 2
	for range maxSessions - 1 {
		retire(s.openAs("alice"))
	}
	s = s.restored(t)
	for range maxSessions - 2 {
		s.openAs("bob")
	}
	s.wantSessions(t, "at both limits", []uint64{retired, idle, first}, nil)
	last := s.openAs("bob")
	s.wantSessions(t, "after a further session", []uint64{retired, idle}, []uint64{first})
	if n := s.restored(t).give(Commands, retired, 0, note{kind: retireNote}).Last; n != 2 {
		t.Errorf("a repeated request gets %d as the last command, want 2", n)
	}
	retire(last)
	s.wantSessions(t, "after a further retired one", []uint64{idle, last}, []uint64{retired})
}

func TestWatchedSessionEndsOnce(t *testing.T) {
	s := revised()
	id := s.openAs("alice")
	s.send(id, 1, 0, "a")
	for range 2 {
		s.give(Commands, id, 0, note{kind: retireNote})
	}
	for range maxSessions {
		s.open()
	}
	if s.wantSessions(t, "in the end", nil, []uint64{id}); !slices.Equal(s.ended, []string{"alice"}) {
		t.Errorf("the machine hears of the end of %q", s.ended)
	}
}

func TestDigestCoversSessions(t *testing.T) {
	s, other := revised(), revised()
	s.open()
	other.give(NewClient, 0, 0, note{})
	if s.digest == other.digest {
		t.Error("a further session gives the same checksum")
	}
}

// What Stampede 0.3.0 reads of a Switch and of a snapshot is a version that it lacks.
func TestRevisedRulesShowTheMarker(t *testing.T) {
	r := reader{b: revisedSwitch.append(nil)[len(noteMark)+1+8:]}
	if v, epoch, voters := r.version(), r.uint(), r.ids(); v != revisedVersion || epoch != 1 || len(voters) != 2 {
		t.Errorf("the Switch shows version %d, epoch %d and the voters %v", v, epoch, voters)
	}
	first, err := readBlock(bytes.NewReader(revised().snapshot()[len(VersionMark):]))
	if err != nil || !bytes.HasSuffix(first, appendUints(nil, revisedVersion, 0, 0, 0)) {
		t.Errorf("the first block of the snapshot is %x, %v", first, err)
	}
}

func TestHighestVersionIsNoMarker(t *testing.T) {
	for revision := range Revision + 1 {
		s, loaded := newStepper(Versions{0, revisedVersion, Revision}), newStepper(Versions{0, revisedVersion, Revision})
		n := firstSwitch
		n.version, n.revision = revisedVersion, revision
		s.give(Commands, 0, 0, n)
		_, err := loaded.restore(s.snapshot())
		if p := loaded.progress; err != nil || p.Version != revisedVersion || p.Revision != revision {
			t.Errorf("at revision %d, the restored state has %+v, %v", revision, p, err)
		}
	}
}

// The constant is from Stampede 0.3.0. The snapshot has the sessions, the time and the checksum of all results.
func TestLogOfRevision0GivesTheReleasedState(t *testing.T) {
	s := switched()
	first := s.open()
	s.send(first, 1, 0, "a", "b")
	s.send(s.open(), 1, 0, "idle")
	s.give(Commands, s.open(), 0, note{kind: retireNote, time: 200})
	s.send(first, 3, 1, "c")
	for range maxSessions - 1 {
		s.open()
	}
	if sum := crc32.ChecksumIEEE(s.snapshot()); sum != 0x7d0ef738 {
		t.Errorf("the snapshot has the checksum %#x", sum)
	}
}
