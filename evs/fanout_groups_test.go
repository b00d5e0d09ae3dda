package evs_test

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"testing"
	"time"

	"stampede/evs"
)

// checkGroupChange checks what one change promises by itself.
func checkGroupChange(t *testing.T, id evs.ProcessorID, c *evs.GroupChange) {
	t.Helper()
	in := func(m evs.GroupMember) bool { return slices.Contains(c.Members, m) }
	out := func(m evs.GroupMember) bool { return !in(m) }
	if len(c.Joined)+len(c.Left) == 0 || slices.ContainsFunc(c.Joined, out) || slices.ContainsFunc(c.Left, in) {
		t.Errorf("processor %d: %+v", id, c)
	}
}

// nextChange receives events up to a change of a group.
func nextChange(t *testing.T, h *evs.Handle) *evs.GroupChange {
	t.Helper()
	for e, err := range h.Events(testContext(t)) {
		must(t, err)
		if e.Kind == evs.GroupChanged {
			return e.GroupChange
		}
	}
	return nil
}

// TestGroupChanges: a program learns who is in its group before the first message, and why others
// come and go.
func TestGroupChanges(t *testing.T) {
	withBothHandlesInBubble(t, func(t *testing.T) {
		ps, hs := cluster(t, 3, multicast)
		for _, h := range hs { // what follows a join in the order shows that all know of it
			must(t, h.McastJoined(testContext(t), evs.Agreed, nil))
		}
		collect(t, hs[0], len(hs))
		watching := openAt(t, ps[0], evs.HandleOptions{GroupChanges: true, Name: "watcher"})
		must(t, watching.Join(testContext(t), testGroup))
		must(t, watching.McastJoined(testContext(t), evs.Agreed, []byte("first")))
		member := func(h *evs.Handle) func(evs.GroupMember) bool {
			return func(m evs.GroupMember) bool { return m.Processor == h.Self() && m.Handle == h.ID() }
		}
		c := nextChange(t, watching)
		if c.Reason != evs.JoinedGroup || len(c.Members) != 4 || len(c.Joined) != 1 || !member(watching)(c.Joined[0]) || c.Joined[0].Name != "watcher" || c.Joined[0].PID == 0 {
			t.Fatalf("first %+v", c)
		}
		if m := collect(t, watching, 1); m[0].payload != "first" {
			t.Fatalf("then %q", m[0].payload)
		}
		expect := func(why evs.Reason, h *evs.Handle, left int) {
			t.Helper()
			c := nextChange(t, watching)
			moved := slices.Concat(c.Joined, c.Left)
			if c.Reason != why || len(moved) != 1 || !member(h)(moved[0]) || len(c.Members) != left || c.Group != testGroup {
				t.Errorf("%+v, want %v of %d", c, why, h.ID())
			}
		}
		must(t, hs[1].Leave(testContext(t), testGroup))
		expect(evs.LeftGroup, hs[1], 3)
		must(t, hs[1].Join(testContext(t), evs.GroupNamed("another"), testGroup))
		expect(evs.JoinedGroup, hs[1], 4)
		hs[1].Close()
		expect(evs.HandleClosed, hs[1], 3)
		must(t, watching.McastJoined(testContext(t), evs.Agreed, []byte("second")))
		collect(t, hs[2], len(hs)+2) // then processor 3 has come as far
		if got := ps[2].GroupMembers(testGroup); len(got) != 3 {
			t.Errorf("processor 3 knows %v", got)
		}
		must(t, ps[1].Leave(testContext(t))) // it has no programs any more
		must(t, ps[2].Leave(testContext(t)))
		expect(evs.ProcessorLeft, hs[2], 2)
		must(t, watching.Leave(testContext(t), testGroup))
		expect(evs.LeftGroup, watching, 1)
	})
}

// TestJoinAgain: a program that joins or leaves a group twice gets the same events as one that does so once.
func TestJoinAgain(t *testing.T) {
	withBothHandlesInBubble(t, func(t *testing.T) {
		ps, _ := cluster(t, 1, multicast)
		h := openAt(t, ps[0], evs.HandleOptions{GroupChanges: true})
		always := evs.GroupNamed("always")
		must(t, h.Join(testContext(t), always))
		nextChange(t, h)
		mcast := func(g evs.Group, text string) {
			must(t, h.McastGroups(testContext(t), evs.Agreed, []evs.Group{g}, []byte(text)))
		}
		for range 20 {
			for _, c := range []struct {
				change func(context.Context, ...evs.Group) error
				want   []string
			}{{h.Join, []string{"joined", "end"}}, {h.Leave, []string{"message", "left", "end"}}} {
				mcast(testGroup, "message")
				for range 2 {
					must(t, c.change(testContext(t), testGroup))
				}
				mcast(always, "end")
				var got []string
				for e, err := range h.Events(testContext(t)) {
					must(t, err)
					if e.Kind == evs.GroupChanged {
						got = append(got, e.GroupChange.Reason.String())
					} else if got = append(got, string(e.Payload)); string(e.Payload) == "end" {
						break
					}
				}
				if !slices.Equal(got, c.want) {
					t.Fatalf("got %q, want %q", got, c.want)
				}
			}
		}
	})
}

// TestManyPrograms: a processor with 1,000 programs, each in a group of its own, comes to a cluster. The
// others know all of them. The test logs how long the others had no delivery meanwhile.
func TestManyPrograms(t *testing.T) {
	withBothHandlesInBubble(t, func(t *testing.T) {
		const programs = 1000
		cs := configs(t, 3, multicast)
		for i := range cs {
			cs[i].StartTogether, cs[i].FailureTimeout = false, failureTimeout(t, time.Minute)
		}
		ps := open(t, cs[:2])
		awaitMembers := func(n int) {
			for len(ps[0].Configuration().Members) < n || len(ps[1].Configuration().Members) < n {
				time.Sleep(time.Millisecond)
			}
		}
		awaitMembers(2) // each may have begun alone
		hs := handles(t, ps)
		last, longest := time.Now(), time.Duration(0)
		stop, stopped := make(chan struct{}), make(chan struct{})
		go func() {
			defer close(stopped)
			for range time.Tick(time.Millisecond) {
				select {
				case <-stop:
					return
				default:
				}
				if err := hs[0].McastJoined(testContext(t), evs.Agreed, []byte("tick")); err != nil {
					t.Error(err)
					return
				}
				collect(t, hs[1], 1)
				longest, last = max(longest, time.Since(last)), time.Now()
			}
		}()
		third, err := evs.New(withNetwork(t, cs[2]))
		must(t, err)
		defer third.Close()
		for i := range programs {
			h, err := third.Handle(evs.HandleOptions{GroupChanges: true, Name: fmt.Sprint("program ", i)})
			must(t, err)
			must(t, h.Join(testContext(t), evs.GroupNamed(fmt.Sprint("group ", i))))
		}
		must(t, third.Start(testContext(t)))
		awaitMembers(3)
		for i := range programs {
			for _, p := range ps {
				g := evs.GroupNamed(fmt.Sprint("group ", i))
				if m := p.GroupMembers(g); len(m) != 1 || m[0].Name != fmt.Sprint("program ", i) || m[0].Processor != third.Self() {
					t.Fatalf("processor %v knows %+v of %v", p.Self(), m, g)
				}
			}
		}
		close(stop)
		<-stopped
		t.Logf("the longest time without a delivery was %v", longest)
	})
}

// TestRoomForGroups: if there is no room for all groups that a program wants to join, it joins none,
// and all processors know the same.
func TestRoomForGroups(t *testing.T) {
	withBothHandlesInBubble(t, func(t *testing.T) {
		ps, hs := cluster(t, 2, multicast)
		const each = 1000
		var joined int
		for k := 0; ; k++ {
			list := make([]evs.Group, each)
			for i := range list {
				list[i] = evs.GroupNamed(fmt.Sprint(k, " ", i))
			}
			h := openAt(t, ps[0], evs.HandleOptions{})
			if err := h.Join(testContext(t), list...); errors.Is(err, evs.ErrTooManyGroups) {
				break
			} else if err != nil {
				t.Fatal(err)
			}
			joined += each
		}
		must(t, hs[0].McastJoined(testContext(t), evs.Agreed, nil)) // behind all joins
		for i, h := range hs {
			collect(t, h, 1)
			if n := len(ps[i].Groups()); n != joined+1 {
				t.Errorf("processor %d knows %d groups, %d were joined", i+1, n, joined+1)
			}
		}
	})
}

// TestJoinAndClose: a handle that is closed while it joins a group is no member afterwards.
func TestJoinAndClose(t *testing.T) {
	withBothHandlesInBubble(t, func(t *testing.T) {
		p, _ := startHandle(t, configs(t, 1, multicast)[0])
		for range 2000 {
			h, err := p.Handle(evs.HandleOptions{})
			must(t, err)
			joined := make(chan struct{})
			go func() {
				defer close(joined)
				if err := h.Join(testContext(t), testGroup); err != nil && !errors.Is(err, evs.ErrClosed) {
					t.Error(err)
				}
			}()
			runtime.Gosched()
			h.Close()
			<-joined
		}
		last := newHandle(t, p, testGroup)
		must(t, last.McastJoined(testContext(t), evs.Agreed, nil)) // behind all that was announced
		collect(t, last, 1)
		if m := p.GroupMembers(testGroup); len(m) != 1 {
			t.Errorf("%d members instead of one", len(m))
		}
	})
}
