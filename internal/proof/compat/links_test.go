package compat

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"stampede/evs"
	"stampede/internal/proof/testenv"
)

// testSecondLink takes a cluster of released daemons from one network to two under load, by the steps
// of docs/links.md. Then the first network fails.
func (r *release) testSecondLink(t *testing.T) {
	if r.next != nil {
		return // only the first step depends on the release, and testUpgrade tests it
	}
	l, members := r.newCluster(t, 3, 2)
	replace := func(i int) {
		t.Helper()
		others := slices.Delete(slices.Clone(members), i, i+1)
		for _, m := range members {
			r.wait(t, m, "--members", "3")
		}
		before := r.configurations(t, others[0])
		r.replace(t, members[i], r.newer, others)
		if n := r.configurations(t, others[0]) - before; n > 2 {
			t.Errorf("%d configurations for one restart of host %d", n, i+1)
		}
	}
	for i := range members {
		replace(i)
	}
	for i, m := range members {
		m.configure(t, fmt.Sprintf(`["%v:5501", "%v:5501"]`, m.host.IPv4, m.host.Links[1].IPv4))
		replace(i)
	}
	for _, m := range members {
		r.awaitLinks(t, m)
	}
	before := r.configurations(t, members[0])
	testenv.Must(t, l.StopSwitch(t.Context(), 1))
	for _, m := range members {
		output(t, "", r.older, "send", "--group", "news", "--guarantee", "safe", "--wait", "--timeout", "3m", "--socket", m.socket, "by link 2")
	}
	if n := r.configurations(t, members[0]) - before; n > 0 {
		t.Errorf("%d configurations after the first switch has failed", n)
	}
}

// configurations returns the number of configurations that the daemon of a member has been in.
func (r *release) configurations(t *testing.T, m *member) int {
	var present struct{ Epoch uint64 }
	testenv.Must(t, json.Unmarshal([]byte(output(t, "", r.older, "members", "--json", "--socket", m.socket)), &present))
	const line = "msg=configuration kind=regular"
	return strings.Count(m.daemon.await(t, fmt.Sprintf(`(?s)^(.*%s[^\n]*%d)`, line, present.Epoch)), line)
}

// awaitLinks waits until both links of a member work with both other members.
func (r *release) awaitLinks(t *testing.T, m *member) {
	for end := time.Now().Add(3 * time.Minute); ; time.Sleep(50 * time.Millisecond) {
		var all struct{ Links []evs.LinkState }
		text := output(t, "", r.newer, "links", "--json", "--socket", m.socket)
		testenv.Must(t, json.Unmarshal([]byte(text), &all))
		if len(all.Links) == 2 && !slices.ContainsFunc(all.Links, func(k evs.LinkState) bool { return k.Trouble != "" || len(k.Members) != 2 }) {
			return
		}
		if time.Now().After(end) {
			t.Fatal(text)
		}
	}
}
