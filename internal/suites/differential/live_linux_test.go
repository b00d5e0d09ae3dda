package differential

import (
	"flag"
	"fmt"
	"os"
	"sync"
	"testing"

	"stampede/internal/testkit/rig"
	"stampede/internal/testkit/testenv"
)

var (
	seeds   = flag.String("seeds", "1..4", "play the stories with these seeds on the daemons")
	stories = flag.String("stories", "", "play the stories of this file instead")
	record  = flag.String("record", "", "append Corosync's answers to this file")
)

func chosenStories(t *testing.T) (list []story) {
	if *stories != "" {
		return readStories(t, *stories)
	}
	var first, last uint64
	if _, err := fmt.Sscanf(*seeds, "%d..%d", &first, &last); err != nil || first > last {
		t.Fatalf("-seeds %s is not of the form 1..300", *seeds)
	}
	for seed := first; seed <= last; seed++ {
		list = append(list, draw(seed))
	}
	return list
}

func TestDaemonsGiveCorosyncsAnswers(t *testing.T) {
	testenv.Long(t)
	testenv.NeedRoot(t)
	corosync, stampede := rig.Corosync(t), rig.AsCorosync(rig.Program(t), rig.Libraries(t))
	probe := rig.Scratch("probe")
	rig.Build(t, "gcc", "-Wall", "-Wextra", "-Werror", "-o", probe, "testdata/probe.c",
		"-lcmap", "-lcpg", "-lquorum", "-lvotequorum")
	var mu sync.Mutex // for the recording
	for _, s := range chosenStories(t) {
		t.Run(s.name, func(t *testing.T) {
			t.Parallel()
			theirs := playOnCorosync(t, probe, corosync, s)
			agreed, difference, err := compare(t, theirs, playOnStampede(t, probe, stampede, s))
			if err != nil {
				t.Error(err)
			}
			t.Logf("%d of %d steps agree. %s", agreed, len(s.steps), difference)
			if agreed < len(s.steps) {
				theirs.steps[agreed].differs = true
			}
			if *record != "" {
				mu.Lock()
				defer mu.Unlock()
				f, err := os.OpenFile(*record, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o644)
				testenv.Must(t, err)
				fmt.Fprintln(f, theirs)
				testenv.Must(t, f.Close())
			}
		})
	}
}
