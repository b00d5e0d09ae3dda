package groups

import (
	"fmt"
	"reflect"
	"slices"
	"testing"

	"stampede/wire"
)

// crowd returns processors and their profiles. Each has ten programs, and each program has its own groups, or shares
// them with all others.
func crowd(processors, groupsEach int, shared bool) (members []wire.Member, profiles [][]byte) {
	for id := 1; id <= processors; id++ {
		var own Own
		for handle := range uint16(10) {
			prefix := fmt.Sprint(id, ".", handle, ".")
			if shared {
				prefix = ""
			}
			var names []string
			for i := range groupsEach {
				names = append(names, fmt.Sprint(prefix, i))
			}
			own.Begin(announcement(Join, handle, names...))
		}
		members = append(members, processorNumber(id))
		profiles = append(profiles, own.Profile(0))
	}
	return members, profiles
}

func watchNothing(wire.Group, *Member) bool { return false }

func TestWorkOfAJoinDoesNotGrowWithOtherGroups(t *testing.T) {
	for _, groupsEach := range []int{10, 100} {
		members, profiles := crowd(3, groupsEach, false)
		table, all := Table{Watched: watchNothing}, 3*10*groupsEach
		changes := table.Enter(members, members, profiles)
		if work := table.TakeWork(); len(changes) > 0 || work != all || table.Memberships() != all {
			t.Errorf("%d groups that nobody watches: %d changes, work %d, %d memberships", all, len(changes), work, table.Memberships())
		}
		table.Apply(members[0], announcement(Join, 0, "reply"))
		table.Apply(members[0], announcement(Leave, 0, "reply"))
		if work := table.TakeWork(); work != 3 {
			t.Errorf("beside %d groups, a join and a leave are work %d, want 3", all, work)
		}
	}
}

func TestFailedProcessorsCostOneSweepOfEachGroup(t *testing.T) {
	const groups = 5
	for _, processors := range []int{2, 20} {
		members, profiles := crowd(processors, groups, true)
		table := Table{Watched: watchNothing}
		table.Enter(members, members, profiles)
		before := table.TakeWork()
		table.Enter(members[:1], nil, nil)
		left := table.Memberships()
		if work := table.TakeWork(); left != 10*groups || work != (before-left)+before {
			t.Errorf("%d of %d memberships are left after work %d", left, before, work)
		}
	}
}

// A table that watches a few groups is compared with one that watches all, and both with the programs themselves.
func TestWatchedGroupsGetTheChangesOfAFullTable(t *testing.T) {
	r := newRand(t)
	names := []string{"a", "b", "c", "watched", "kv" + VotersSuffix}
	isWatched := func(g wire.Group, m *Member) bool { return g == group("watched") || m.Handle == 0 }
	var full Table
	partial := Table{Watched: isWatched}
	members, profiles := crowd(3, 1, true)
	for range 2000 {
		var got, all []Change
		if k := r.IntN(len(members)); r.IntN(20) == 0 {
			stay, comes := members[:k+1], members[k:k+1]
			got = partial.Enter(stay, comes, profiles[k:k+1])
			all = full.Enter(stay, comes, profiles[k:k+1])
		} else {
			r.Shuffle(len(names), reflect.Swapper(names))
			op := []Op{Join, Join, Join, Join, Leave, Leave, End, End, EndAll}[r.IntN(9)]
			a := announcement(op, uint16(r.IntN(4)), names[:r.IntN(4)]...)
			got = partial.Apply(members[k], a)
			all = full.Apply(members[k], a)
		}
		want := slices.DeleteFunc(all, func(c Change) bool {
			concerns := func(m Member) bool { return isWatched(c.Group, &m) }
			return !isVoters(c.Group) && !slices.ContainsFunc(slices.Concat(c.Joined, c.Left), concerns)
		})
		if !slices.Equal(text(got), text(want)) {
			t.Fatalf("changes %q, want %q", text(got), text(want))
		}
		checkRosters(t, &partial)
	}
}

// checkRosters compares what a table says of its groups with the groups of its programs.
func checkRosters(t *testing.T, table *Table) {
	t.Helper()
	want, memberships := map[wire.Group][]Member{}, 0
	var voters []wire.ProcessorID
	for processor, programs := range table.processors {
		for _, p := range programs.byHandle {
			for g := range p.groups {
				want[g] = append(want[g], p.Member)
				memberships++
				if isVoters(g) {
					voters = append(voters, processor.ID)
				}
			}
		}
	}
	for g, members := range want {
		slices.SortFunc(members, compareMembers)
		if got := table.Members(g); !slices.Equal(got, members) {
			t.Fatalf("members %v, want %v", got, members)
		}
	}
	if len(table.Groups()) != len(want) || table.Memberships() != memberships {
		t.Fatalf("%d groups and %d memberships, want %d and %d", len(table.Groups()), table.Memberships(), len(want), memberships)
	}
	slices.Sort(voters)
	voters = slices.Compact(voters)
	if got := table.Voters(); !slices.Equal(got, voters) || len(table.voterGroups) > len(voters) {
		t.Fatalf("voters %v in %d groups, want %v", got, len(table.voterGroups), voters)
	}
}

// BenchmarkNewHost measures how long a new host takes to learn the groups of a cluster. It sends no heartbeat meanwhile,
// so the result sets the limit in docs/tuning.md.
func BenchmarkNewHost(b *testing.B) {
	for _, processors := range []int{10, 20, 40} {
		b.Run(fmt.Sprintf("groups=%d", processors*10_000), func(b *testing.B) {
			members, profiles := crowd(processors, 1000, false)
			for b.Loop() {
				table := Table{Watched: watchNothing}
				table.Enter(members, members, profiles)
			}
		})
	}
}
