package differential

import (
	"os"
	"slices"
	"strings"
	"testing"

	"stampede/internal/testkit/rig"
	"stampede/internal/testkit/testenv"
)

func TestMain(m *testing.M) { os.Exit(rig.Run(m)) }

// Each difference must occur in the recordings and have its row in the manual, so that neither list goes out of date.
func TestQuorumGivesCorosyncsRecordedAnswers(t *testing.T) {
	seen, c := map[string]int{}, newMachines(t)
	for _, s := range append(readStories(t, "testdata/chosen.txt"), readStories(t, "testdata/random.txt")...) {
		c.hosts = [maxHosts + 1]*simulated{}
		agreed, difference, err := compare(t, s, play(c, s))
		seen[difference]++
		switch known := slices.IndexFunc(s.steps, func(s step) bool { return s.differs }); {
		case err != nil:
			t.Error(err)
		case agreed < len(s.steps) && agreed != known:
			t.Errorf("%s: now step %d, %s, differs first: %s", s.name, agreed+1, s.steps[agreed].text, difference)
		case agreed == len(s.steps) && known >= 0:
			t.Errorf("%s no longer differs: record it again", s.name)
		}
	}
	manual, err := os.ReadFile("../../../docs/corosync.md")
	testenv.Must(t, err)
	for name := range differences {
		if seen[name] == 0 || !strings.Contains(string(manual), "\n| "+name) {
			t.Errorf("%s: it needs a story, of which there are %d, and a row in docs/corosync.md", name, seen[name])
		}
	}
}
