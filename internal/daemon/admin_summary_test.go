package daemon

import (
	"strings"
	"testing"

	"stampede/evs"
)

func TestStatusCountsNoMembersWithoutAConfiguration(t *testing.T) {
	for _, members := range []int{0, 3} {
		st := Status{Summary: "3 of 3 members", Present: 3, Expected: 3, Configuration: Configuration{Members: make([]evs.Member, members)}}
		st.noteMissingConfiguration()
		if waits := members == 0; strings.Contains(st.Summary, "not members yet") != waits || (st.Advice != "") != waits {
			t.Errorf("with %d members, the summary is %q, and the advice %q", members, st.Summary, st.Advice)
		}
	}
}
