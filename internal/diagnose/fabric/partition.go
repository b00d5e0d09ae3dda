package fabric

import (
	"context"
	"net/netip"
	"slices"
	"strings"
)

// Partition describes the paths that have failed since a preflight.
type Partition struct {
	// Groups has the indexes of all hosts. Those of one group have lost the same hosts, and not each other.
	Groups [][]int
	// Description names the hosts, and says what to look at.
	Description string
}

// FindPartition tests again which hosts hear each other. It returns nil if all paths that worked in the preflight still
// work. A host that can no longer take part, for example because its address is gone, has lost all others.
// The caller ends the processes.
func (p *Preflight) FindPartition(ctx context.Context, all []Host) (*Partition, error) {
	o := preflightOptions(netip.Addr{})
	c, err := newCrew(ctx, all, o)
	now := newResult(nil)
	if len(c.members) >= 2 {
		if err != nil {
			return nil, err
		}
		again, err := beginPreflight(ctx, c, o, all[0].Address.Port())
		if err != nil {
			return nil, err
		}
		now = again.result
	}
	groups := groupByLostPaths(all, p.result, now)
	if len(groups) == 1 {
		return nil, nil
	}
	return &Partition{Groups: groups, Description: describePartition(all, groups, now, c.absent)}, nil
}

// groupByLostPaths returns Partition.Groups. A path counts as lost even if only one direction has failed.
func groupByLostPaths(all []Host, before, now *Result) (groups [][]int) {
	failed := func(from, to Host) bool {
		return before.reaches(from.Name, to.Name) && !now.reaches(from.Name, to.Name)
	}
	lost := make([][]bool, len(all))
	for i, h := range all {
		for _, other := range all {
			lost[i] = append(lost[i], failed(h, other) || failed(other, h))
		}
		if g := slices.IndexFunc(groups, func(g []int) bool { return slices.Equal(lost[g[0]], lost[i]) }); g >= 0 {
			groups[g] = append(groups[g], i)
		} else {
			groups = append(groups, []int{i})
		}
	}
	return groups
}

// reaches reports whether both hosts were tested, and short datagrams of the first have arrived at the second.
func (r *Result) reaches(sender, receiver string) bool {
	from, to := r.index(sender), r.index(receiver)
	return from >= 0 && to >= 0 && r.link(UnicastShort, from, to).Received > 0
}

func describePartition(all []Host, groups [][]int, now *Result, absent []Host) string {
	var sides []string
	for _, g := range groups {
		var names []string
		for _, i := range g {
			names = append(names, all[i].Name)
		}
		sides = append(sides, "("+list(names)+")")
	}
	parts := []string{"the network has split into " + bounded(sides, " and ")}
	for _, h := range absent {
		parts = append(parts, h.Absent.Error())
	}
	if len(now.Hosts) > 0 {
		j := newJudge(now, nil)
		j.noLink()
		j.silence()
		for _, f := range j.findings {
			parts = append(parts, f.String())
		}
	}
	return strings.Join(parts, "; ")
}
