package differential

import (
	"slices"
	"strings"
	"testing"

	"stampede/internal/corosync/config"
	"stampede/internal/protocol/quorum"
	released "stampede/internal/suites/differential/testdata/released"
	"stampede/internal/testkit/testenv"
)

// older is the quorum of version 0.3.0, as a machine.
type older struct {
	*released.Machine
	cluster *machines
}

// releasedSettings returns what version 0.3.0 makes of the file.
func releasedSettings(f *config.File, s quorum.Settings) released.Settings {
	r := released.Settings{Votes: s.Votes, Expected: s.DeviceVotes, TwoNode: s.TwoNode, WaitForAll: s.WaitForAll,
		TieBreaker: s.Tie.Host, DeviceVotes: s.DeviceVotes,
		DeviceTimeout: s.DeviceTimeout, DeviceSyncTimeout: s.DeviceSyncTimeout}
	for _, n := range f.Nodes { // which stories list in ascending order
		if r.Expected += n.Votes; s.Tie.Highest || s.Tie.Lowest && r.TieBreaker == 0 {
			r.TieBreaker = n.ID
		}
	}
	if _, ok := f.Keys["quorum.expected_votes"]; ok {
		r.Expected = s.Expected
	}
	return r
}

func (o older) Configure(s quorum.Settings) { o.Machine.Configure(releasedSettings(o.cluster.file, s)) }

func (o older) Change(now int64, ring quorum.Ring, members []uint32) {
	o.Machine.Change(now, released.Ring(ring), members)
}

func (o older) Poll(now int64, ring quorum.Ring, vote bool) bool {
	return o.Machine.Poll(now, released.Ring(ring), vote)
}

func (o older) CancelWait() []byte {
	o.Machine.CancelWait()
	return nil
}

func (o older) Result() quorum.Result {
	r := o.Machine.Result()
	return quorum.Result{Members: r.Members, Quorate: r.Quorate, Votes: r.Votes, Needed: r.Needed,
		Expected: r.Expected, Highest: r.Expected}
}

func (o older) Report(id uint32) (quorum.Report, bool) {
	r, ok := o.Machine.Report(id)
	return quorum.Report{Votes: r.Votes, Flags: quorum.Flags(r.Flags)}, ok
}

// playMixed plays a story with version 0.3.0 on the hosts that have a bit in old, from the lowest for host 1.
// With upgrade, a host has the present version from its second start on.
func playMixed(c *machines, s story, old int, upgrade bool) story {
	c.hosts = [maxHosts + 1]*simulated{}
	c.new = func(host int, s quorum.Settings) machine {
		bit := 1 << (host - 1)
		if old&bit == 0 {
			return quorum.New(uint32(host), s)
		}
		if upgrade {
			old &^= bit
		}
		return older{released.New(uint32(host), releasedSettings(c.file, s)), c}
	}
	return play(c, s)
}

// hasTwoQuorateParts reports whether hosts with different members are quorate after a step.
func hasTwoQuorateParts(s step) bool {
	parts := map[string]bool{}
	for _, line := range s.answers {
		if a := parse(line); a.quorate {
			parts[a.members] = true
		}
	}
	return len(parts) > 1
}

func TestMixedVersionsAddNoSecondQuoratePart(t *testing.T) {
	const all = 1<<5 - 1
	c, stories := newMachines(t), readStories(t, "testdata/chosen.txt")
	for seed := range testenv.Seeds(20, 200) {
		stories = append(stories, draw(seed))
	}
	for n, s := range stories {
		if !strings.Contains(s.String(), "split") {
			continue
		}
		alone := slices.Concat(playMixed(c, s, 0, false).steps, playMixed(c, s, all, false).steps)
		if slices.ContainsFunc(alone, hasTwoQuorateParts) {
			continue
		}
		for old := 1; old < 1<<len(c.file.Nodes); old++ {
			mixed := playMixed(c, s, old, n%2 == 0)
			if i := slices.IndexFunc(mixed.steps, hasTwoQuorateParts); i >= 0 {
				t.Errorf("with 0.3.0 on the hosts %05b, from the right:\n%v", old, story{s.name, mixed.steps[:i+1]})
				break
			}
		}
	}
}
