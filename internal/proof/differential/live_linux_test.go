package differential

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"sync"
	"testing"

	"stampede/internal/proof/testenv"
)

var (
	seeds   = flag.String("seeds", "1..4", "play the stories with these seeds on the daemons")
	stories = flag.String("stories", "", "play the stories of this file instead")
	record  = flag.String("record", "", "append Corosync's answers to this file")
)

// build returns the present daemon with its libraries, and the path of the probe.
func build(t *testing.T) (stampede layer, probe string) {
	dir := t.TempDir()
	cmd := exec.Command("sh", "-ec", `
		gcc -Wall -Wextra -Werror -o "$1/probe" testdata/probe.c -lcmap -lcpg -lquorum -lvotequorum
		cd ../../..; CGO_ENABLED=0 go build -o "$1" ./cmd/stampede; make -s -C evs/corosync B="$1"`, "sh", dir)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return layer{[]string{dir + "/stampede", "daemon", "--corosync-conf"}, dir + "/lib"}, dir + "/probe"
}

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
	for _, name := range []string{"ip", "nft", "make", "gcc", "nsenter", "corosync"} {
		testenv.NeedCommand(t, name)
	}
	stampede, probe := build(t)
	var mu sync.Mutex // for the recording
	for _, s := range chosenStories(t) {
		t.Run(s.name, func(t *testing.T) {
			t.Parallel()
			theirs := playOnDaemons(t, probe, corosync, s)
			agreed, difference, err := compare(t, theirs, playOnDaemons(t, probe, stampede, s))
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
