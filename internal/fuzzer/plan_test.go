package fuzzer

import (
	"slices"
	"testing"
	"time"

	"stampede/internal/testkit/testenv"
)

func TestConversationsGetMostOfTheTime(t *testing.T) {
	own, err := Targets(t.Context(), "../../fuzz", "")
	testenv.Must(t, err)
	conversations := slices.DeleteFunc(own, func(t Target) bool { return !t.hasConversations() })
	decoders := slices.Repeat([]Target{{pkg: "m/wire", name: "FuzzCheck"}}, 48)
	all := slices.Concat(decoders, conversations)
	for _, c := range []struct {
		total   time.Duration
		targets []Target
		want    string
	}{
		{10 * time.Minute, all, "targets: 3 with whole clusters, 2m0s each, and 48 others, 5s each"},
		{time.Second, all, "targets: 3 with whole clusters, 1s each, and 48 others, 1s each"},
		{time.Minute, all[47:], "targets: 3 with whole clusters, 15s each, and 1 others, 15s each"},
		{time.Minute, conversations, "targets: 3, 20s each"},
		{time.Minute, decoders[:2], "targets: 2, 30s each"},
	} {
		p := newPlan(c.total, c.targets)
		if p.String() != c.want {
			t.Errorf("%q, want %q", p, c.want)
		}
	}
}

func TestWireAndConversationsComeFirst(t *testing.T) {
	other := Target{pkg: "m/batch", name: "FuzzPack"}
	processor := Target{pkg: "m/fuzz", name: "FuzzProcessor"}
	liar := Target{pkg: "m/fuzz", name: "FuzzLiar"}
	check := Target{pkg: "m/wire", name: "FuzzCheck"}
	got := newPlan(time.Minute, []Target{other, processor, liar, check}).byPackage()
	if want := [][]Target{{check}, {liar, processor}, {other}}; !slices.EqualFunc(got, want, slices.Equal) {
		t.Errorf("%v, want %v", got, want)
	}
}
