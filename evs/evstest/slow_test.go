package evstest

import (
	"encoding/binary"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"stampede/evs"
	"stampede/internal/testkit/testenv"
)

const milli = time.Millisecond

// steadyLoad lets processors 1, 2 and 3 run, and one of them send 2,500 messages a second. The result holds the longest
// time, in ns, until another one has received a message.
func steadyLoad(t *testing.T, c *Cluster, from, to evs.ProcessorID) *atomic.Int64 {
	for id := range evs.ProcessorID(3) {
		c.Handle(id + 1)
	}
	out, in, groups, longest := c.Handle(from), c.Handle(to), []evs.Group{{'g'}}, new(atomic.Int64)
	if err := in.Join(t.Context(), groups[0]); err != nil {
		t.Fatal(err)
	}
	go func() {
		for e, err := range in.Events(t.Context()) {
			if err == nil && e.Kind == evs.Deliver {
				longest.Store(max(longest.Load(), time.Now().UnixNano()-int64(binary.BigEndian.Uint64(e.Payload))))
			}
		}
	}()
	go func() {
		for tick := time.Tick(400 * time.Microsecond); ; {
			select {
			case due := <-tick:
				out.McastGroups(t.Context(), evs.Agreed, groups, binary.BigEndian.AppendUint64(nil, uint64(due.UnixNano())))
			case <-t.Context().Done():
				return
			}
		}
	}()
	return longest
}

// cable disturbs both directions between a processor and the other two.
func cable(c *Cluster, id evs.ProcessorID, f Faults) {
	for _, other := range []evs.ProcessorID{id%3 + 1, (id+1)%3 + 1} {
		c.DisturbLink(id, other, f)
		c.DisturbLink(other, id, f)
	}
}

func TestASteadyLoadDoesNotWaitForAMinority(t *testing.T) {
	for name, fault := range map[string]func(*Cluster){
		"crash": func(c *Cluster) { c.Crash(3) },
		"pause": func(c *Cluster) { c.Pause(250*milli, 3) },
		"delay": func(c *Cluster) { cable(c, 3, Faults{Delay: 100 * milli}) },
		"loss":  func(c *Cluster) { cable(c, 3, Faults{Loss: 40}) },
	} {
		t.Run(name, func(t *testing.T) {
			Run(t, func(t *testing.T, c *Cluster) {
				longest := steadyLoad(t, c, 1, 2)
				time.Sleep(20 * milli)
				fault(c)
				time.Sleep(600 * milli)
				if d := time.Duration(longest.Load()); d == 0 || d > 30*milli {
					t.Errorf("the slowest message took %v", d)
				}
			})
		})
	}
}

func TestALoadIsSteadyAgainAfterABurst(t *testing.T) {
	Run(t, func(t *testing.T, c *Cluster) {
		longest, h := steadyLoad(t, c, 1, 2), c.Handle(1)
		if err := h.McastGroups(t.Context(), evs.Agreed, []evs.Group{{'b'}}, make([]byte, 1<<20)); err != nil {
			t.Fatal(err)
		}
		for range 3 {
			longest.Store(0)
			next := time.After(320 * milli)
			c.Pause(270*milli, 3)
			<-next
		}
		if d := time.Duration(longest.Load()); d == 0 || d > 30*milli {
			t.Errorf("the slowest message took %v", d)
		}
	})
}

func TestALossySoleSenderGivesUpTheRole(t *testing.T) {
	Run(t, func(t *testing.T, c *Cluster) {
		steadyLoad(t, c, 1, 2)
		cable(c, 1, Faults{Loss: 15})
		time.Sleep(time.Second)
		if c.members[2].p.Stats().Sequencer == 1 {
			t.Error("it is still the sequencer")
		}
	})
}

func TestTheSequencerLeavesAPoorHost(t *testing.T) {
	for name, fault := range map[string]func(*Cluster){
		"none":    func(*Cluster) {},
		"restart": func(c *Cluster) { c.Crash(1); time.Sleep(time.Second); c.Handle(1) },
		"freeze":  func(c *Cluster) { c.Pause(time.Second, 1); time.Sleep(time.Second) },
		"stalls":  func(c *Cluster) { c.Pause(100*milli, 1); time.Sleep(time.Second); c.Pause(100*milli, 1) },
		"delay":   func(c *Cluster) { cable(c, 1, Faults{Delay: 5 * milli}) },
		"loss":    func(c *Cluster) { cable(c, 1, Faults{Loss: 15}) },
	} {
		t.Run(name, func(t *testing.T) {
			Run(t, func(t *testing.T, c *Cluster) {
				handles := []*evs.Handle{c.Handle(1), c.Handle(2), c.Handle(3)}
				time.Sleep(time.Second)
				fault(c)
				for i := range 400 {
					time.Sleep(5 * milli)
					if err := handles[1+i%2].McastGroups(t.Context(), evs.Agreed, []evs.Group{{'g'}}, nil); err != nil {
						t.Fatal(err)
					}
				}
				if s := c.members[2].p.Stats(); (s.Sequencer == 1) != (name == "none") || s.Present != 3 {
					t.Errorf("%d is the sequencer of %d members", s.Sequencer, s.Present)
				}
			})
		})
	}
}

func TestAMemberThatHoldsAFloodBackIsNamed(t *testing.T) {
	testenv.NotShort(t)
	for reason, fault := range map[string]func(*Cluster){
		"":     func(c *Cluster) { c.Disturb(Faults{Delay: 60 * milli}) },
		"host": func(c *Cluster) { cable(c, 3, Faults{Delay: 80 * milli}) },
		"loss": func(c *Cluster) { cable(c, 3, Faults{Loss: 35}) },
		"application": func(c *Cluster) {
			c.Handle(3, evs.Group{'g'}) // it never receives
		},
	} {
		t.Run(reason, func(t *testing.T) {
			Run(t, func(t *testing.T, c *Cluster) {
				h := c.Handle(1)
				c.Handle(2)
				c.Handle(3)
				fault(c)
				go func() {
					body := make([]byte, 1200)
					for t.Context().Err() == nil && h.McastGroups(t.Context(), evs.Agreed, []evs.Group{{'g'}}, body) == nil {
					}
				}()
				time.Sleep(6 * time.Second)
				s := c.members[2].p.Stats()
				if s.Others[0].Slow != "" || s.Others[1].Slow != reason || strings.Contains(s.Advice, "processor 3 holds") != (reason != "") {
					t.Errorf("1 is slow for %q and 3 for %q; advice: %s", s.Others[0].Slow, s.Others[1].Slow, s.Advice)
				}
			})
		})
	}
}
