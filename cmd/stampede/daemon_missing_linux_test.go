package main

import (
	"fmt"
	"slices"
	"testing"

	"stampede/internal/lab"
	"stampede/internal/testkit/rig"
)

// TestWarningsOfMissingMembers: each of two daemons that do not find each other warns, and names
// the cause.
func TestWarningsOfMissingMembers(t *testing.T) {
	t.Parallel()
	needLab(t)
	const start = "start "
	pairs := []struct {
		name     string
		settings [2]string // of each daemon
		want     [2]string // in the warning
	}{
		{"cut", [2]string{"EXPECT=2", "EXPECT=2"}, [2]string{start, start}},
		{"one way", [2]string{"EXPECT=1,2", "EXPECT=1,2"}, [2]string{"it does not answer this processor", start}},
		{"another name", [2]string{"CLUSTER=a", "CLUSTER=b"}, [2]string{"a cluster with another name", "a cluster with another name"}},
		{"no checksums", [2]string{"NO_CHECK=true", "NO_CHECK=false"}, [2]string{"let UDP", "the same no-check"}},
		{"longer messages", [2]string{"MAX_MESSAGE=2000000", "EXPECT=2"}, [2]string{"the same max-message", "the same max-message"}},
	}
	l := rig.Lab(t, 2*len(pairs), 1)
	if err := l.Cut(t.Context(), slices.Concat(lab.Between([]int{1}, []int{2}), lab.OneWay([]int{3}, []int{4}))...); err != nil {
		t.Fatal(err)
	}
	var all []*watched
	for i := range l.Hosts {
		cmd := programOn(t, &l.Hosts[i], "daemon", "--config=", "--insecure", "--id", fmt.Sprint(i%2+1),
			"--multicast", fmt.Sprint("239.192.7.1:", 5500+i/2), "--daemon-socket", t.TempDir()+"/s")
		cmd.Env = append(cmd.Env, "STAMPEDE_"+pairs[i/2].settings[i%2])
		all = append(all, watch(t, cmd))
	}
	for i, w := range all {
		t.Logf("%s: daemon %d", pairs[i/2].name, i%2+1)
		w.await(t, "level=WARN", "advice=", pairs[i/2].want[i%2])
	}
}
