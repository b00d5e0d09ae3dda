package replication

import (
	"bytes"
	"errors"
	"reflect"
	"testing"
)

// batchOf returns an entry as Core.Submit makes it.
func batchOf(kind EntryKind, h batchHead, commands ...string) Entry {
	b := Batch(make([]byte, BatchOverhead))
	for _, c := range commands {
		b = b.Append([]byte(c))
	}
	h.put(b)
	return Entry{Epoch: 1, Kind: kind, Body: b}
}

func TestSessionsKeepTheLastClients(t *testing.T) {
	var s Sessions
	echo := func(c []byte) []byte { return c }
	first := s.Apply(batchOf(NewClient, batchHead{origin: 1, life: 1, serial: 1, done: 1}), echo).Client
	second := s.Apply(batchOf(NewClient, batchHead{origin: 1, life: 1, serial: 2, done: 2}), echo).Client
	for i := range uint64(MaxClients - 1) {
		if i == 5 { // it was used after the second one
			s.Apply(batchOf(Commands, batchHead{origin: 1, life: 1, serial: 3, done: 3, client: first, number: 1}, "a"), echo)
		}
		s.Apply(batchOf(NewClient, batchHead{origin: 1, life: 1, serial: i + 4, done: i + 4}), echo)
	}
	if a := s.Apply(batchOf(Commands, batchHead{client: first, number: 1}, "b"), echo); a.Err != nil || string(a.Results[0]) != "a" {
		t.Errorf("the first client gets %q, %v for its last command, want its result", a.Results, a.Err)
	}
	if a := s.Apply(batchOf(Commands, batchHead{client: second, number: 1}, "b"), echo); !errors.Is(a.Err, ErrForgotten) {
		t.Errorf("the second client is not forgotten: %+v", a)
	}
}

func TestSessionsAreSavedAndLoaded(t *testing.T) {
	var s Sessions
	n := 0
	count := func([]byte) []byte { n++; return []byte{byte(n)} }
	s.Apply(Entry{1, Open, foundation(7, []uint32{1, 2, 3})}, count)
	client := s.Apply(batchOf(NewClient, batchHead{origin: 1, life: 1 << 63, serial: 1, done: 1}), count).Client
	s.Apply(batchOf(Commands, batchHead{origin: 1, life: 1 << 63, serial: 2, done: 1}, "a", "b"), count)
	s.Apply(batchOf(Commands, batchHead{origin: 2, life: 8, serial: 1, done: 1, client: client, number: 4}, "c"), count)
	var b bytes.Buffer
	if err := s.Save(&b); err != nil {
		t.Fatal(err)
	}
	saved := bytes.Clone(b.Bytes())
	b.WriteString("the machine")
	var loaded Sessions
	if err := loaded.Load(&b); err != nil || b.String() != "the machine" {
		t.Fatalf("%v, and %q is left", err, b.String())
	}
	if !reflect.DeepEqual(loaded.Info(), s.Info()) || loaded.Info().Index != 4 {
		t.Errorf("loaded %+v, saved %+v", loaded.Info(), s.Info())
	}
	for _, e := range []Entry{
		batchOf(Commands, batchHead{origin: 1, life: 1 << 63, serial: 2, done: 1}, "a", "b"),
		batchOf(Commands, batchHead{origin: 1, life: 1 << 63, serial: 3, done: 3, client: client, number: 4}, "c"),
	} {
		if got, want := loaded.Apply(e, count), s.Apply(e, count); !reflect.DeepEqual(got, want) || n != 3 {
			t.Errorf("applied again: %+v, want %+v; %d effects", got, want, n)
		}
	}
	for n := range saved {
		if err := new(Sessions).Load(bytes.NewReader(saved[:n])); err == nil {
			t.Errorf("the first %d of %d bytes are loaded", n, len(saved))
		}
	}
}

func FuzzSessions(f *testing.F) {
	f.Add([]byte{1, 0, 0, 0, 0, 0, 0, 0, 1})
	f.Fuzz(func(t *testing.T, b []byte) {
		var s Sessions
		if s.Load(bytes.NewReader(b)) == nil {
			s.Apply(batchOf(NewClient, batchHead{origin: 1, life: 1, serial: 1}), nil)
		}
	})
}

// TestLogsPartWhereTheirEpochsDo compares match with the logs themselves. Logs that share a base are equal up
// to there.
func TestLogsPartWhereTheirEpochsDo(t *testing.T) {
	logOf := func(epochs ...uint64) *log {
		l := newLog([]uint32{1}, &Stored{})
		for _, e := range epochs {
			l.append(Entry{Epoch: e, Kind: Commands})
		}
		return &l
	}
	for _, c := range []struct {
		a, b []uint64
		want position
	}{
		{[]uint64{1, 1, 1, 3, 3}, []uint64{1, 1, 1, 1, 2, 2}, position{1, 3}},
		{[]uint64{1, 1, 3}, []uint64{1, 1, 3, 3, 4}, position{3, 3}},
		{[]uint64{2}, []uint64{1}, position{}},
		{nil, []uint64{1}, position{}},
		{[]uint64{1, 2, 5}, []uint64{1, 2, 5}, position{5, 3}},
	} {
		a, b := logOf(c.a...), logOf(c.b...)
		p, ok := a.match(b.endsFrom(0))
		q, ok2 := b.match(a.endsFrom(0))
		if p != c.want || q != c.want || !ok || !ok2 {
			t.Errorf("%v and %v part after %v and %v, want %v", c.a, c.b, p, q, c.want)
		}
	}
	l := logOf(1, 1, 2, 2, 3)
	l.discard(4)
	if _, ok := l.match([]position{{1, 2}}); ok {
		t.Error("a log has what it has dropped")
	}
	if p, ok := l.match([]position{{1, 2}, {2, 4}}); !ok || p != (position{2, 4}) {
		t.Errorf("after its snapshot a log has %v, %v", p, ok)
	}
	if l.cut(4); l.last() != (position{2, 4}) || len(l.from(4)) != 0 {
		t.Errorf("cut after 4 it ends at %v", l.last())
	}
}
