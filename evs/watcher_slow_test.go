package evs

import (
	"slices"
	"strings"
	"testing"
	"time"
)

func TestRepeatedWaitsAreLoggedOnceAMinute(t *testing.T) {
	var w loggedWaits[string]
	for _, step := range []struct {
		second               int64
		causes, begun, ended string
	}{
		{1, "a", "a", ""},
		{2, "a", "", ""},
		{10, "", "", "a"},
		{15, "a", "", ""},
		{16, "a b", "b", ""}, // another cause is reported at once
		{20, "b", "", ""},
		{69, "a b", "", ""},
		{70, "a b", "a", ""}, // a wait that lasts is reported after the pause
		{71, "", "", "a b"},
	} {
		begun, ended := w.update(strings.Fields(step.causes), time.Unix(step.second, 0))
		if !slices.Equal(begun, strings.Fields(step.begun)) || !slices.Equal(ended, strings.Fields(step.ended)) {
			t.Errorf("%+v: begun %q, ended %q", step, begun, ended)
		}
	}
}

func TestAdviceGivesNoNumberForAnUnknownProcess(t *testing.T) {
	s := Stats{SlowReaders: []SlowReader{{Name: "far"}, {Name: "near", PID: 7}}}
	got := strings.Join(s.adviseReaders(), "; ")
	if !strings.Contains(got, `"far" (process unknown)`) || !strings.Contains(got, `"near" (process 7)`) {
		t.Errorf("the advice is %q", got)
	}
}
