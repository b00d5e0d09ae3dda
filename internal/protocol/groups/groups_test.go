package groups

import (
	"flag"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"stampede/internal/testkit/testenv"
	"stampede/wire"
)

var seed = flag.Uint64("seed", uint64(time.Now().UnixNano()), "of random numbers")

func newRand(t testing.TB) *rand.Rand {
	t.Logf("-seed %d", *seed)
	return rand.New(rand.NewPCG(*seed, 0))
}

func group(name string) (g wire.Group) {
	copy(g[:], name)
	return g
}

func processorNumber(id int) wire.Member {
	return wire.Member{ID: wire.ProcessorID(id), Incarnation: uint64(10 * id)}
}

func announcement(op Op, handle uint16, names ...string) []byte {
	a := Announcement{Op: op, Handle: handle, PID: 100 + uint32(handle), Name: "test"}
	for _, n := range names {
		a.Groups = append(a.Groups, group(n))
	}
	return a.AppendTo(nil)
}

// text writes changes as "news: joined 1.7, now 1.7 2.3".
func text(changes []Change) []string {
	var out []string
	list := func(ms []Member) string {
		var b strings.Builder
		for _, m := range ms {
			b.WriteString(" " + string('0'+rune(m.Processor.ID)) + "." + string('0'+rune(m.Handle)))
		}
		return b.String()
	}
	for _, c := range changes {
		name := strings.TrimRight(string(c.Group[:]), "\x00")
		reason := [...]string{Joined: "joined", Left: "left", Ended: "ended", ProcessorLeft: "leaves", ProcessorFailed: "failed", ProcessorJoined: "came"}[c.Reason]
		out = append(out, name+": "+reason+list(c.Joined)+list(c.Left)+", now"+list(c.Members))
	}
	return out
}

func TestTable(t *testing.T) {
	var table Table
	var own Own // of processor 3
	own.Begin(announcement(Join, 5, "news", "sport"))
	one, two, three := processorNumber(1), processorNumber(2), processorNumber(3)
	for _, step := range []struct {
		name string
		got  []Change
		want []string
	}{
		{"the first configuration", table.Enter([]wire.Member{one, two}, []wire.Member{one, two}, make([][]byte, 2)), nil},
		{"a program joins two groups", table.Apply(two, announcement(Join, 7, "sport", "news")), []string{"news: joined 2.7, now 2.7", "sport: joined 2.7, now 2.7"}},
		{"another joins one", table.Apply(one, announcement(Join, 9, "news")), []string{"news: joined 1.9, now 1.9 2.7"}},
		{"it joins again", table.Apply(one, announcement(Join, 9, "news")), nil},
		{"it leaves a group that it is not in", table.Apply(one, announcement(Leave, 9, "sport")), nil},
		{"processor 3 comes", table.Enter([]wire.Member{one, two, three}, []wire.Member{three}, [][]byte{own.Profile(0)}),
			[]string{"news: came 3.5, now 1.9 2.7 3.5", "sport: came 3.5, now 2.7 3.5"}},
		{"a program leaves", table.Apply(two, announcement(Leave, 7, "news")), []string{"news: left 2.7, now 1.9 3.5"}},
		{"a program ends", table.Apply(two, announcement(End, 7)), []string{"sport: ended 2.7, now 3.5"}},
		{"processor 3 was away for a moment", table.Enter([]wire.Member{one, two, three}, []wire.Member{three}, [][]byte{own.Profile(0)}),
			[]string{"news: failed 3.5, now 1.9", "sport: failed 3.5, now", "news: came 3.5, now 1.9 3.5", "sport: came 3.5, now 3.5"}},
		{"processor 3 leaves", table.Apply(three, announcement(EndAll, 0)), []string{"news: leaves 3.5, now 1.9", "sport: leaves 3.5, now"}},
		{"and is gone", table.Enter([]wire.Member{one, two}, nil, nil), nil},
		{"processor 1 fails", table.Enter([]wire.Member{two}, nil, nil), []string{"news: failed 1.9, now"}},
	} {
		if got := text(step.got); !slices.Equal(got, step.want) {
			t.Errorf("%s:\n%q, want\n%q", step.name, got, step.want)
		}
	}
	if g := table.Groups(); len(g) != 0 {
		t.Errorf("groups without members: %v", g)
	}
}

// TestProfileIsExact: whatever has been sent, a profile gives a table that has never heard of the
// processor the same programs as the announcements up to there.
func TestProfileIsExact(t *testing.T) {
	r := newRand(t)
	one := processorNumber(1)
	ops := []Op{Join, Join, Join, Leave, End}
	for range 200 {
		var own Own
		var companion Table
		companion.Enter([]wire.Member{one}, []wire.Member{one}, [][]byte{own.Profile(0)})
		var bodies [][]byte
		sent := 0
		for number := 1; number <= 30; number++ {
			names := []string{"a", "b", "c", "d"}[r.IntN(4):]
			bodies = append(bodies, announcement(ops[r.IntN(len(ops))], uint16(r.IntN(4)), names...))
			own.Announce(uint64(number), uint64(sent), bodies[number-1])
			for sent < number && r.IntN(3) > 0 {
				companion.Apply(one, bodies[sent])
				sent++
			}
			if r.IntN(4) > 0 {
				continue
			}
			var stranger Table
			stranger.Enter([]wire.Member{one}, []wire.Member{one}, [][]byte{own.Profile(uint64(sent))})
			if len(stranger.Groups()) != len(companion.Groups()) {
				t.Fatalf("after %d of %d announcements: groups %v, want %v", sent, number, stranger.Groups(), companion.Groups())
			}
			for _, g := range companion.Groups() {
				if !slices.Equal(stranger.Members(g), companion.Members(g)) {
					t.Fatalf("after %d of %d announcements: %v, want %v", sent, number, stranger.Members(g), companion.Members(g))
				}
			}
		}
	}
}

// TestMalformedProfile: the programs before a malformed one are known, whatever length it claims.
func TestMalformedProfile(t *testing.T) {
	one := processorNumber(1)
	for _, length := range []uint32{0, 9, 1<<31 - 1, 1 << 31, 1<<32 - 1} {
		var own Own
		own.Announce(1, 0, announcement(Join, 7, "a"))
		profile := le.AppendUint32(own.Profile(1), length)
		var others Table
		others.Enter([]wire.Member{one}, []wire.Member{one}, [][]byte{append(profile, 0, 0, 0, 0)})
		if n := len(others.Members(group("a"))); n != 1 {
			t.Errorf("length %d: %d members", length, n)
		}
	}
}

// TestTooMany: a processor refuses an announcement exactly before the others would ignore it.
func TestTooMany(t *testing.T) {
	testenv.NotShort(t)
	var own Own
	var others Table
	one := processorNumber(1)
	accepted := 0
	for handle := 0; ; handle++ {
		a := Announcement{Op: Join, Handle: uint16(handle), Name: "sixteen letters.", Groups: []wire.Group{group("news")}}
		if own.Check(&a) != nil {
			break
		}
		own.Begin(a.AppendTo(nil))
		if len(others.Apply(one, a.AppendTo(nil))) != 1 {
			t.Fatalf("the others ignore program %d", handle)
		}
		accepted++
	}
	if n := len(own.Profile(0)); accepted < 8700 || n > wire.MaxProfileBytes {
		t.Errorf("%d programs in %d bytes", accepted, n)
	}
	if n := others.processors[one].bytes; n != len(own.Profile(0)) {
		t.Errorf("the others count %d bytes, the profile has %d", n, len(own.Profile(0)))
	}
}

// FuzzTable: announcements and profiles can be any bytes. A table never panics, its lists stay
// sorted, and what one processor sends changes nothing of the others.
func FuzzTable(f *testing.F) {
	var own Own
	own.Begin(announcement(Join, 5, "news", "sport"))
	f.Add(announcement(Join, 3, "news"), own.Profile(0))
	f.Add(announcement(EndAll, 0), []byte{1, 0, 0, 0, 9})
	f.Fuzz(func(t *testing.T, said, profile []byte) {
		var table Table
		one, two := processorNumber(1), processorNumber(2)
		table.Enter([]wire.Member{one, two}, []wire.Member{one, two}, [][]byte{own.Profile(0), profile})
		table.Apply(two, said)
		honest := 0
		for _, g := range table.Groups() {
			list := table.Members(g)
			if !slices.IsSortedFunc(list, compareMembers) {
				t.Fatalf("%v", list)
			}
			for _, m := range list {
				if m.Processor == one {
					honest++
				}
			}
		}
		if honest != 2 {
			t.Fatalf("the honest processor's program is in %d groups", honest)
		}
	})
}
