package evs_test

import (
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"stampede/evs"
	"stampede/evs/evstest"
	"stampede/internal/testkit/testenv"
)

// crowdedProcessor has so many idle handles that it uses its index of groups.
type crowdedProcessor struct {
	*evs.Processor
	t      *testing.T
	sender *evs.Handle
}

func runCrowded(t *testing.T, f func(*testing.T, *crowdedProcessor)) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		processor, err := evs.New(c.Config(1))
		testenv.Must(t, err)
		defer processor.Close()
		testenv.Must(t, processor.Start(t.Context()))
		p := &crowdedProcessor{Processor: processor, t: t}
		for i := range byte(20) {
			p.serve(p.open(evs.HandleOptions{}, evs.Group{200, i}))
		}
		p.sender = p.open(evs.HandleOptions{})
		time.Sleep(time.Second)
		f(t, p)
	})
}

func (p *crowdedProcessor) open(o evs.HandleOptions, groups ...evs.Group) *evs.Handle {
	h, err := p.Handle(o)
	testenv.Must(p.t, err)
	testenv.Must(p.t, h.Join(p.t.Context(), groups...))
	return h
}

func (p *crowdedProcessor) send(text string, to ...evs.Group) {
	if err := p.sender.McastGroups(p.t.Context(), evs.Agreed, to, []byte(text)); err != nil {
		p.t.Error(err)
	}
}

// serve begins Serve. The result waits, and checks the messages and Released events since its last call.
func (p *crowdedProcessor) serve(h *evs.Handle) (expect func(...string)) {
	var mu sync.Mutex
	var got []string
	go h.Serve(p.t.Context(), func(events []evs.Event) error {
		mu.Lock()
		defer mu.Unlock()
		for _, e := range events {
			if e.Kind == evs.Deliver {
				got = append(got, string(e.Payload))
			} else if e.Kind == evs.Released {
				got = append(got, "released")
			}
		}
		return nil
	})
	return func(want ...string) {
		p.t.Helper()
		time.Sleep(2 * time.Second)
		mu.Lock()
		defer mu.Unlock()
		if !slices.Equal(got, want) {
			p.t.Errorf("the handle has got %q, want %q", got, want)
		}
		got = nil
	}
}

func TestJoinAndLeaveTakeEffectWithinAPass(t *testing.T) {
	runCrowded(t, func(t *testing.T, p *crowdedProcessor) {
		g, h := evs.Group{1}, p.open(evs.HandleOptions{GroupChanges: true})
		expect := p.serve(h)
		p.InLoop(func() {
			p.send("before", g)
			h.Join(t.Context(), g)
			p.send("between", g)
			h.Leave(t.Context(), g)
			p.send("after", g)
		})
		expect("between")
	})
}

func TestMessageToSeveralGroupsOfAHandleArrivesOnce(t *testing.T) {
	runCrowded(t, func(t *testing.T, p *crowdedProcessor) {
		var groups []evs.Group
		for i := range byte(100) {
			groups = append(groups, evs.Group{1, i})
		}
		expectJoined := p.serve(p.open(evs.HandleOptions{}, groups...))
		expectAll := p.serve(p.open(evs.HandleOptions{AllGroups: true}, groups[0]))
		for _, n := range []int{2, 30, 100} { // the search completes, gives up midway, and does not begin
			text := strconv.Itoa(n)
			p.InLoop(func() {
				p.send(text, groups[:n]...)
				p.send("other", evs.Group{2})
			})
			expectJoined(text)
			expectAll(text, "other")
		}
	})
}

func TestServeGetsEventsFromOutsideAPass(t *testing.T) {
	runCrowded(t, func(t *testing.T, p *crowdedProcessor) {
		h := p.open(evs.HandleOptions{})
		lend := func() {
			_, err := h.McastZeroCopy(t.Context(), evs.Agreed, []evs.Group{{1}}, [][]byte{{1}})
			testenv.Must(t, err)
		}
		lend()
		time.Sleep(2 * time.Second)
		expect := p.serve(h)
		expect("released") // it was waiting
		lend()
		expect("released")
	})
}

func TestPassesDoNotVisitIdleOrClosedHandles(t *testing.T) {
	runCrowded(t, func(t *testing.T, p *crowdedProcessor) {
		g := evs.Group{1}
		closed, expect := p.open(evs.HandleOptions{}, g, evs.Group{2}), p.serve(p.open(evs.HandleOptions{}, g))
		p.send("first", g)
		expect("first")
		closed.Close()
		p.send("second", g)
		expect("second")
		if active, groups, steps := p.FanoutCounts(g); active != 0 || groups != 21 || steps != 1 {
			t.Errorf("%d active handles, %d groups and %d steps for a message; want 0, 21 and 1", active, groups, steps)
		}
	})
}
