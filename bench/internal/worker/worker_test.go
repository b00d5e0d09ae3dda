package worker

import (
	"testing"
	"time"

	"stampede/evs"
	"stampede/internal/testkit/testenv"
)

// flood is the plan of a flood of small messages on three hosts.
func flood() Plan {
	return Plan{Senders: 3, Clients: 1, Size: 64, Guarantee: evs.Agreed, Hosts: 3}
}

var allGuarantees = []evs.Guarantee{evs.Agreed, evs.Unordered, evs.FIFO, evs.Safe}

// sink is a handle that accepts every message.
type sink struct{ Handle }

func (sink) TryMcastJoined(evs.Guarantee, ...[]byte) error { return nil }

func TestSlotsOfHighRatesAreBursts(t *testing.T) {
	s := Schedule{First: 7, Interval: 1e9 / 300_000.} // 15 in a burst
	slots := map[int64]int{}
	for n := range uint64(300) {
		slots[s.slot(n)]++
	}
	for at, n := range slots {
		if n < 14 || n > 16 {
			t.Errorf("%d messages at %d", n, at)
		}
	}
}

func TestSlotsKeepTheirRate(t *testing.T) {
	for _, interval := range []float64{60e3, 1e6, 1e7, 1e9} {
		s := Schedule{First: 7, Interval: interval}
		for n := range uint64(1000) {
			delay := float64(s.slot(n)-s.First) - float64(n)*interval
			step := float64(s.slot(n+1) - s.slot(n))
			if delay < 0 || delay > min(interval, longestTick) || step < 0.98*interval || step > 1.02*interval {
				t.Fatalf("interval %g: slot %d is delayed by %g ns, and the next one follows after %g", interval, n, delay, step)
			}
		}
	}
}

// A sender works for a quarter of each interval. Whatever its phase, the ticks must find it busy about as often.
func TestTicksSampleSendersEvenly(t *testing.T) {
	for _, tick := range []int64{1e6, 4e6, 10e6} {
		for _, rate := range []int64{100, 250, 1000, 10_000, 100_000} {
			period := max(1e9/rate, burst)
			for phase := range int64(8) {
				s := Schedule{First: phase * period / 8, Interval: 1e9 / float64(rate)}
				n, busy, ticks := uint64(0), 0, 0
				for at := period; at < 3e9; at += tick {
					for s.slot(n+1) <= at {
						n++
					}
					if at-s.slot(n) < period/4 {
						busy++
					}
					ticks++
				}
				if percent := 100 * busy / ticks; percent < 20 || percent > 30 {
					t.Errorf("a tick every %d ns, %d messages/s, phase %d/8: busy at %d %% of the ticks", tick, rate, phase, percent)
				}
			}
		}
	}
}

func TestFaultTimeLeavesSomethingToSee(t *testing.T) {
	for duration, want := range map[time.Duration]time.Duration{
		time.Second: time.Second / 2, 3 * time.Second: time.Second, time.Hour: time.Second,
	} {
		t0 := Schedule{Warm: 1000, End: 1000 + int64(duration)}
		if got := FaultTime(&t0) - t0.Warm; got != int64(want) {
			t.Errorf("killed %v into %v", time.Duration(got), duration)
		}
	}
}

// The longest time without a delivery is that in which the load was on.
func TestGapIsTheLongestUnderLoad(t *testing.T) {
	s := flood()
	k := NewLoad(nil, &Assignment{Plan: s, Host: 2})
	k.schedule = Schedule{Warm: 100, End: 200}
	for _, at := range []int64{10, 90, 105, 110, 150, 195, 220, 1000} {
		k.measureGap(at)
	}
	if k.gap != 45 {
		t.Errorf("the longest gap is %d", k.gap)
	}
}

func TestGapThatBeginsInTheWarmupCounts(t *testing.T) {
	k := NewLoad(nil, &Assignment{Plan: flood(), Host: 2})
	k.schedule = Schedule{Warm: 100, End: 200}
	k.measureGap(90)
	k.measureGap(250)
	if k.gap != 150 {
		t.Errorf("the longest gap is %d", k.gap)
	}
}

// The longest message that a run may have fits the settings of a processor.
func TestLongestMessage(t *testing.T) {
	s := flood()
	s.Size = evs.MaxMessageLimit
	if most := configOf(&Assignment{Plan: s}).Limits.MaxMessageBytes; most != evs.MaxMessageLimit {
		t.Errorf("%d", most)
	}
}

// Host 1 does not time its own requests, and host 2 times nothing.
func TestOnlyAnswersAreTimed(t *testing.T) {
	for host, want := range map[int][2]int64{asker: {0, 1}, answerer: {0, 0}} {
		s := flood()
		s.Echo = true
		l := NewLoad(sink{}, &Assignment{Plan: s, Host: host})
		l.schedule = Schedule{Warm: 1, End: 1000}
		for i, sender := range []evs.ProcessorID{asker, answerer} {
			payload := make([]byte, l.plan.Size)
			Label(payload, 0, 500)
			if err := l.take([]evs.Event{{Kind: evs.Deliver, Sender: sender, Number: 1, Payload: payload}}); err != nil || l.own.TotalCount() != want[i] {
				t.Errorf("host %d has timed %d messages after that of host %d: %v", host, l.own.TotalCount(), sender, err)
			}
		}
	}
}

func TestBareEchoChecksWhatArrives(t *testing.T) {
	h := &bareEcho{Assignment: &Assignment{Host: asker}, payload: make([]byte, 64), t: &Schedule{Warm: 1, End: 2}, total: 4}
	for _, sequence := range []uint64{0, 2, 1} {
		Label(h.payload, sequence, 0)
		h.take(h.payload)
	}
	h.take(h.payload[:20])
	h.roundTrip = NewHistogram()
	v := Judge([]Digest{h.Report().Order}, []int{asker}, []uint64{h.total, h.total})
	if h.order.Disordered != 1 || v.Damaged != 1 || v.Lost == 0 || h.Complete() {
		t.Errorf("%+v, %+v", h.order, v)
	}
}

func TestSwappedCommandsOfAStreamCountAsDamaged(t *testing.T) {
	tally, command := NewTally(&Plan{Senders: 1, Stream: true}), make([]byte, 64)
	for _, number := range []uint64{1, 3, 2, 4} {
		Label(command, 1<<hostShift|number, 0)
		tally.Apply(command)
	}
	if n := tally.digest(1).Damaged; n != 2 {
		t.Errorf("%d damaged commands", n)
	}
}

func TestSpinningIsNoPause(t *testing.T) {
	var p Pauses
	if p.add(15e6, 25e6); p != (Pauses{}) {
		t.Errorf("a spinning worker has the pauses %v", p)
	}
}

func TestFileSystemIsFound(t *testing.T) {
	testenv.NeedLinux(t)
	if name := fileSystem("/proc/self"); name != "proc" {
		t.Errorf("/proc is on %q", name)
	}
}
