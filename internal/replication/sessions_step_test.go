package replication

import (
	"bytes"
	"errors"
	"io"
	"math"
	"reflect"
	"runtime"
	"testing"
	"weak"
)

// stepper applies entries to Sessions, with a machine that echoes and emits each command.
type stepper struct {
	Sessions
	serial uint64
	causes []Cause
	result []byte   // replaces the echo
	watch  bool     // whether each step calls Watch
	ended  []string // identities of the sessions that have ended
}

func newStepper(v Versions) *stepper {
	s := new(stepper)
	s.Rules = Rules{v, 1000, func(cause Cause, _ uint64, command []byte) []byte {
		s.causes = append(s.causes, cause)
		if cause == EndedStep {
			s.ended = append(s.ended, s.Identity())
		}
		if string(command) == "long" {
			return tooLong()
		}
		if s.watch {
			s.Watch()
		}
		if s.Emit(7, command); s.result != nil {
			return s.result
		}
		return command
	}}
	s.Apply(Entry{1, Open, foundation(7, []uint32{1, 2})}, nil)
	return s
}

func switched() *stepper {
	s := newStepper(Versions{0, 1, Revision})
	s.give(Commands, 0, 0, firstSwitch)
	return s
}

var firstSwitch = note{kind: switchNote, time: 100, version: 1, epoch: 1, voters: []uint32{1, 2}}

func (s *stepper) entry(kind EntryKind, client, number uint64, n note, commands ...string) Entry {
	s.serial++
	e := batchOf(kind, batchHead{1, 1, s.serial, s.serial, client, number}, commands...)
	e.Body = n.append(e.Body)
	return e
}

func (s *stepper) give(kind EntryKind, client, number uint64, n note, commands ...string) Answer {
	return s.Apply(s.entry(kind, client, number, n, commands...), func(c []byte) []byte { return c })
}

func (s *stepper) open() uint64 { return s.openAs("") }

func (s *stepper) openAs(identity string) uint64 {
	return s.give(NewClient, 0, 0, note{kind: openNote, identity: identity}).Client
}

func (s *stepper) send(id, first, acked uint64, commands ...string) Answer {
	return s.give(Commands, id, first, note{kind: sessionNote, acked: acked}, commands...)
}

func (s *stepper) snapshot() []byte {
	var b bytes.Buffer
	s.Save(&b)
	b.WriteString("machine")
	s.Tail()(&b)
	return b.Bytes()
}

func (s *stepper) restore(b []byte) (io.Reader, error) {
	return s.Restore(io.NewSectionReader(bytes.NewReader(b), 0, int64(len(b))))
}

func TestSwitchIsVoid(t *testing.T) {
	s := newStepper(Versions{0, 1, Revision})
	plain := newStepper(Versions{})
	otherEpoch, otherVoters := firstSwitch, firstSwitch
	otherEpoch.epoch, otherVoters.voters = 2, []uint32{1}
	for _, n := range []note{otherEpoch, otherVoters, {kind: fenceNote}} {
		if a := s.give(Commands, 0, map[noteKind]uint64{fenceNote: stopNumber}[n.kind], n); s.progress.Version != 0 || a.Stop {
			t.Errorf("after %+v the version is %d, and the answer %+v", n, s.progress.Version, a)
		}
		plain.serial++
		plain.Apply(batchOf(Commands, batchHead{1, 1, plain.serial, plain.serial, 0, 0}), nil)
	}
	if !bytes.Equal(s.snapshot(), plain.snapshot()) {
		t.Error("notes have changed the snapshot of version 0")
	}
	s.give(Commands, 0, 0, firstSwitch)
	s.give(Commands, 0, 0, firstSwitch)
	if !reflect.DeepEqual(s.causes, []Cause{UpgradeStep}) {
		t.Errorf("two Switches cause the steps %v, want one upgrade", s.causes)
	}
}

func TestProgramLacksTheVersion(t *testing.T) {
	_, newer := newStepper(Versions{}).restore(switched().snapshot())
	old := newStepper(Versions{})
	if _, err := newStepper(Versions{1, 1, Revision}).restore(old.snapshot()); err != nil {
		t.Errorf("the snapshot of entry 1 is refused: %v", err)
	}
	old.give(Commands, 0, 0, note{}, "a")
	_, older := newStepper(Versions{1, 1, Revision}).restore(old.snapshot())
	for what, err := range map[string]error{
		"a newer snapshot": newer, "an older snapshot": older,
		"a newer switch":   newStepper(Versions{}).give(Commands, 0, 0, firstSwitch).Failed,
		"an older switch":  newStepper(Versions{2, 2, Revision}).give(Commands, 0, 0, firstSwitch).Failed,
		"an older command": newStepper(Versions{1, 1, Revision}).give(Commands, 0, 0, note{}, "a").Failed,
	} {
		if !errors.Is(err, ErrVersion) {
			t.Errorf("%s gives the error %v", what, err)
		}
	}
}

// A command cannot pose as a note.
func TestNoteInACommand(t *testing.T) {
	s := newStepper(Versions{0, 1, Revision})
	e := batchOf(Commands, batchHead{serial: 1}, string(firstSwitch.append(nil)))
	if s.Apply(e, func([]byte) []byte { return nil }); s.progress.Version != 0 || e.IsSwitch() {
		t.Error("a command has changed the version")
	}
}

func TestAlarmInThePast(t *testing.T) {
	s, alarms := switched(), 0
	s.Rules.Step = func(Cause, uint64, []byte) []byte { alarms++; s.WakeAt(1); return nil }
	s.WakeAt(1)
	for range 3 {
		s.give(Commands, 0, 0, note{})
	}
	if alarms != 3 {
		t.Errorf("three entries have %d alarm steps", alarms)
	}
}

func TestDigestCoversSteps(t *testing.T) {
	digest := func(change func(s *stepper)) uint32 {
		s := switched()
		change(s)
		s.give(Commands, 0, 0, note{})
		return s.digest
	}
	want := digest(func(s *stepper) { s.Emit(1, []byte("a")) })
	for what, change := range map[string]func(*stepper){
		"topic": func(s *stepper) { s.Emit(2, []byte("a")) },
		"event": func(s *stepper) { s.Emit(1, []byte("b")) },
		"alarm": func(s *stepper) { s.Emit(1, []byte("a")); s.WakeAt(1000) },
	} {
		if digest(change) == want {
			t.Errorf("another %s gives the same checksum", what)
		}
	}
	if digest(func(s *stepper) { s.Rules.KeepBytes = 1; s.Emit(1, []byte("a")) }) != want {
		t.Error("the checksum depends on the length of the ring")
	}
}

func TestSessionRules(t *testing.T) {
	s := switched()
	id := s.open()
	for i, c := range []struct {
		answer  Answer
		results string
		err     error
	}{
		{s.send(id, 1, 0, "a", "b"), "ab", nil},
		{s.send(id, 4, 0, "d"), "", ErrGap},
		{s.send(id, 2, 1, "x", "c"), "bc", nil},
		{s.send(id, 1, 0, "x"), "", ErrOldNumber},
		{s.give(Commands, id, 4, note{kind: sessionNote, secret: [16]byte{1}}, "x"), "", ErrForgotten},
		{s.give(Commands, id, 0, note{kind: retireNote, secret: [16]byte{1}}), "", ErrForgotten},
		{s.give(Commands, id, 4, note{}, "x"), "", ErrForgotten}, // DoAs has other clients
		{s.send(id, 4, 1<<60, "d"), "d", nil},
		{s.give(Commands, id, 0, note{kind: retireNote}), "", nil},
		{s.send(id, 5, 4, "x"), "", ErrForgotten},
	} {
		if got := string(bytes.Join(c.answer.Results, nil)); got != c.results || c.answer.Err != c.err {
			t.Errorf("batch %d gets %q, %v; want %q, %v", i, got, c.answer.Err, c.results, c.err)
		}
	}
	if last := s.give(Commands, id, 0, note{kind: retireNote}).Last; last != 4 || len(s.causes) != 1+4 || s.outside.bytes != 0 {
		t.Errorf("the session ends after command %d, with %d steps and %d bytes", last, len(s.causes), s.outside.bytes)
	}
}

func TestSessionLimits(t *testing.T) {
	s := switched()
	first, second := s.open(), s.open()
	s.send(first, 1, 0)
	for range maxSessions - 1 {
		s.open()
	}
	if a, b := s.send(first, 1, 0), s.send(second, 1, 0); a.Err != nil || b.Err != ErrForgotten {
		t.Errorf("the sessions get %v and %v; want only the least recently used to be evicted", a.Err, b.Err)
	}

	s.result = make([]byte, maxSessionBytes/2)
	if a := s.send(first, 1, 0, "a", "b", "c"); len(a.Results) != 2 || a.Err != ErrFull {
		t.Errorf("a full session gets %d results and %v", len(a.Results), a.Err)
	}
	if a := s.send(first, 3, 2, "c"); len(a.Results) != 1 || a.Err != nil {
		t.Errorf("after the acknowledgement it gets %d results and %v", len(a.Results), a.Err)
	}
	s.outside.add(&session{ID: 1, bytes: maxResultBytes - 100})
	if s.send(1, 1, 0); len(s.outside.byID) != 1 || s.outside.bytes > maxResultBytes {
		t.Errorf("%d sessions hold %d bytes", len(s.outside.byID), s.outside.bytes)
	}
}

// The results of a batch share their memory. The limits count only unacknowledged results, so one of those must not keep the rest alive.
func TestAcknowledgedResultsAreFreed(t *testing.T) {
	s := switched()
	id := s.open()
	s.result = make([]byte, 1000)
	first := weak.Make(&s.send(id, 1, 0, "a", "b", "c").Results[0][0])
	s.send(id, 4, 2)
	if runtime.GC(); first.Value() != nil {
		t.Error("an acknowledged result is still in memory")
	}
	if a := s.send(id, 3, 2, "c"); len(a.Results) != 1 || !bytes.Equal(a.Results[0], s.result) {
		t.Errorf("the unacknowledged result is %+v", a)
	}
}

func TestRing(t *testing.T) {
	s := switched()
	early := *s.Output()
	for i := range 1000 {
		s.Emit(uint64(i), make([]byte, i%50))
	}
	r, last := s.Output(), s.Output().Last()
	if size := r.bytes + r.tail.size(); size < 1000 || size > 1500 {
		t.Errorf("a ring of 1000 bytes has %d", size)
	}
	for _, c := range []struct {
		after Position
		err   error
	}{
		{Position{}, ErrDropped}, {last, nil}, {Position{last.Event + 1, 1}, nil},
		{Position{last.Event, last.Sum + 1}, ErrOtherOutput}, {Position{last.Event - 10, last.Sum}, ErrOtherOutput},
	} {
		if events, err := r.After(c.after, nil); len(events) > 0 || err != c.err {
			t.Errorf("after %v there are %d events and the error %v, want %v", c.after, len(events), err, c.err)
		}
	}
	if events, err := early.After(Position{}, nil); len(events) != 1 || events[0].Topic != 7 || err != nil {
		t.Errorf("an early copy of the ring has %v, %v", events, err)
	}
}

// busySnapshot returns a state with all parts, and its snapshot.
func busySnapshot() (*stepper, []byte) { return busy(revised()) }

func busy(s *stepper) (*stepper, []byte) {
	id := s.openAs("alice")
	s.open()
	for i := range uint64(20) {
		s.send(id, i+1, i/2, "command")
	}
	s.WakeAt(500)
	return s, s.snapshot()
}

func TestStepsAreSavedAndRestored(t *testing.T) {
	testSavedAndRestored(t, switched())
	testSavedAndRestored(t, revised())
}

func testSavedAndRestored(t *testing.T, s *stepper) {
	s, saved := busy(s)
	loaded := newStepper(Versions{1, 1, Revision})
	in, err := loaded.restore(saved)
	if err != nil {
		t.Fatal(err)
	}
	if b, _ := io.ReadAll(in); string(b) != "machine" || !bytes.Equal(loaded.snapshot(), saved) || loaded.outside.bytes != s.outside.bytes {
		t.Errorf("the machine gets %q, or the restored state differs", b)
	}
	var before, after bytes.Buffer
	tail := s.Tail()
	tail(&before)
	s.send(3, 21, 20, "later")
	if tail(&after); !bytes.Equal(before.Bytes(), after.Bytes()) {
		t.Error("a later entry changes what Tail writes")
	}
	for n := range saved {
		if _, err := loaded.restore(saved[:n]); err == nil {
			t.Errorf("the first %d of %d bytes are restored", n, len(saved))
		}
	}
}

// Later entries would give such an ID again, or let such a number wrap around. The next snapshot would then be unreadable.
func TestImpossibleSnapshotsAreRefused(t *testing.T) {
	for name, damage := range map[string]func(*stepper){
		"a session of a later entry": func(s *stepper) { s.outside.add(&session{ID: s.last.index + 1}) },
		"a client of a later entry":  func(s *stepper) { s.link(&client{id: s.last.index + 1}) },
		"one client twice":           func(s *stepper) { s.link(&client{id: 1}); s.link(&client{id: 2}); s.newest.id = 1 },
		"the highest index":          func(s *stepper) { s.last.index = math.MaxUint64 },
		"the highest command":        func(s *stepper) { s.outside.add(&session{last: math.MaxUint64}) },
	} {
		s, _ := busySnapshot()
		damage(s)
		if _, err := newStepper(Versions{0, 1, Revision}).restore(s.snapshot()); err != errSnapshot {
			t.Errorf("a snapshot with %s is restored with the error %v", name, err)
		}
	}
}

// FuzzSteps restores any snapshot, and applies any batch to it.
func FuzzSteps(f *testing.F) {
	s, saved := busySnapshot()
	for _, n := range []note{firstSwitch, revisedSwitch, {kind: sessionNote, acked: 15}, {kind: retireNote}, {kind: openNote, identity: "bob"}} {
		_, earlier := busy(switched())
		f.Add(earlier, s.entry(Commands, 3, 20, n).Body)
		f.Add(saved, s.entry(Commands, 3, 20, n, "a", "b").Body)
	}
	f.Fuzz(func(t *testing.T, snapshot, body []byte) {
		s := newStepper(Versions{0, 2, Revision})
		if _, err := s.restore(snapshot); err != nil {
			s = switched()
		}
		for _, kind := range []EntryKind{NewClient, Commands} {
			s.Apply(Entry{1, kind, body}, func(c []byte) []byte { return c })
		}
		s.Output().After(Position{Event: s.Output().Last().Event - uint64(len(body)%8)}, nil)
		highest := max(s.Output().Last().Event, s.last.index)
		for _, e := range s.outside.byID {
			highest = max(highest, e.Value.(*session).last)
		}
		if _, err := newStepper(Versions{0, 2, Revision}).restore(s.snapshot()); err == errSnapshot && highest <= maxCounter {
			t.Errorf("the state cannot be restored: %v", err)
		}
	})
}
