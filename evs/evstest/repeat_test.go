package evstest

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"stampede/evs"
	"stampede/internal/testkit/testenv"
)

// record is what happens in a run: every datagram, and every event that a program receives.
type record struct {
	mu    sync.Mutex
	lines []string
}

func (r *record) add(args ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.lines = append(r.lines, fmt.Sprint(time.Now().UnixNano()%1e15, " ", fmt.Sprint(args...)))
}

// tell runs four programs that send and answer, under all faults, and returns what has happened.
func tell(t *testing.T) []string {
	var r record
	Run(t, func(t *testing.T, c *Cluster) {
		carry := c.hub.Carry
		c.hub.Carry = func(from, to netip.AddrPort, datagram []byte) {
			r.add(from, to, len(datagram))
			carry(from, to, datagram)
		}
		start := func(id evs.ProcessorID) {
			h := c.Handle(id, evs.GroupNamed("test"))
			go func() {
				for e, err := range h.Events(t.Context()) {
					if err != nil {
						r.add(id, " ends: ", err)
						return
					}
					r.add(id, " receives ", e.Kind, e.Sender, e.Number, string(e.Payload))
					if e.Kind == evs.Deliver && string(e.Payload) == "ping" {
						h.McastJoined(t.Context(), evs.Agreed, fmt.Append(nil, "pong of ", id))
					}
				}
			}()
			go func() {
				for range time.Tick(7 * time.Millisecond) {
					if err := h.McastJoined(t.Context(), evs.Safe, []byte("ping")); err != nil && !errors.Is(err, evs.ErrWouldBlock) {
						return
					}
				}
			}()
		}
		for id := range evs.ProcessorID(4) {
			start(id + 1)
		}
		for range 2 {
			c.Disturb(Faults{Loss: 10, Duplicates: 5, Jitter: 5 * time.Millisecond})
			time.Sleep(time.Duration(c.Rand.IntN(1e9)))
			c.Partition(1, evs.ProcessorID(2+c.Rand.IntN(3)))
			c.Pause(50*time.Millisecond, 2)
			time.Sleep(time.Duration(c.Rand.IntN(1e9)))
			c.Heal()
			c.Crash(3)
			time.Sleep(time.Duration(c.Rand.IntN(1e9)))
			start(3)
		}
		time.Sleep(time.Second) // 3 is in a configuration when the programs end
	})
	slices.Sort(r.lines) // the order of what happens at the same time means nothing
	return r.lines
}

// TestRunIsRepeatable: with the same seed everything happens again at the same nanosecond.
func TestRunIsRepeatable(t *testing.T) {
	testenv.NotShort(t)
	var before []string
	for seed := range 3 {
		t.Setenv(seedVariable, fmt.Sprint(seed))
		first, again := tell(t), tell(t)
		if len(first) < 1000 || slices.Equal(first, before) {
			t.Errorf("seed %d is like the one before", seed)
		}
		before = first
		if slices.Equal(first, again) {
			continue
		}
		i := 0
		for i < min(len(first), len(again)) && first[i] == again[i] {
			i++
		}
		part := func(lines []string) string { return strings.Join(lines[max(0, i-5):min(len(lines), i+10)], "\n") }
		t.Errorf("seed %d: line %d of %d and %d differs:\n%s\n\n%s", seed, i, len(first), len(again), part(first), part(again))
	}
}

// The package comment shows the test of examples/counter.
func TestPackageComment(t *testing.T) {
	comment, err := os.ReadFile("evstest.go")
	if err != nil {
		t.Fatal(err)
	}
	example, err := os.ReadFile("../../examples/counter/main_test.go")
	if err != nil {
		t.Fatal(err)
	}
	_, test, _ := strings.Cut(string(example), "\n)\n\n")
	shown := strings.ReplaceAll(strings.ReplaceAll(string(comment), "\n//\t", "\n"), "\n//\n", "\n\n")
	if !strings.Contains(shown, test) {
		t.Errorf("the package comment does not have this test:\n%s", test)
	}
}
