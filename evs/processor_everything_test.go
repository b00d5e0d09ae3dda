package evs_test

import (
	"bytes"
	"fmt"
	"slices"
	"testing"

	"stampede/evs"
)

// Who asks for everything gets the messages of all groups, each once, whatever
// else it joins and leaves, and those to no group no more than others do.
func TestEverything(t *testing.T) {
	withBothHandlesInBubble(t, func(t *testing.T) {
		ps := open(t, configs(t, 2, multicast))
		watcher := openAt(t, ps[1], evs.HandleOptions{AllGroups: true})
		sender := newHandle(t, ps[0])
		if list := watcher.Groups(); len(list) != 0 {
			t.Errorf("it has joined %v", list)
		}
		must(t, watcher.Join(testContext(t), testGroup))
		must(t, watcher.Leave(testContext(t), testGroup))
		var want []string
		mcast := func(size int, groups ...evs.Group) {
			t.Helper()
			payload := fmt.Appendf(nil, "%d %d", len(want), len(groups))
			must(t, sender.McastGroups(testContext(t), evs.Agreed, groups, payload, make([]byte, size)))
			if len(groups) > 0 {
				want = append(want, fmt.Sprint(string(payload), " ", size))
			}
		}
		for k := range 600 { // more group sets than are announced at a time
			g := evs.Group{'x', byte(k), byte(k >> 8)}
			mcast(0, g)
			mcast(10, g, testGroup)
			mcast(0)
		}
		mcast(100_000, evs.Group{'l'})
		var got []string
		for e, err := range watcher.Events(testContext(t)) {
			if err != nil {
				t.Fatalf("after %d of %d: %v", len(got), len(want), err)
			}
			if e.Kind != evs.Deliver {
				continue
			}
			text := bytes.TrimRight(e.Payload, "\x00")
			got = append(got, fmt.Sprint(string(text), " ", len(e.Payload)-len(text)))
			if len(got) == len(want) {
				break
			}
		}
		if !slices.Equal(got, want) {
			t.Errorf("%q, want %q", got, want)
		}
	})
}
