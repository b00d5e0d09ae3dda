package throughput

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"stampede/evs"
)

// Calibrate measures on this machine what each step costs. It needs root and about a
// minute, in which nothing else should run. progress gets a line for each measurement.
// The caller fills in what is not a cost.
//
// Times are medians of many, or the lower of two. Each group of steps is measured in
// several sizes, and fit divides the time among the steps:
//
//	send, forward,     trains between sockets in the namespaces of a lab, with up to
//	receive, call      three receivers
//	wake               CPU time of two threads that wake each other by eventfds
//	judge, frame, ack, a stopwatch around the engine in computed runs of 2 to 64 hosts
//	pass, own,
//	deliver, pack
//	take               CPU time of a processor of package evs that is alone, less
//	                   the steps above
func Calibrate(ctx context.Context, progress func(format string, args ...any)) (c Costs, err error) {
	for _, measure := range []func(context.Context, *Costs, func(string, ...any)) error{
		measureKernel, measureProtocol, measureTake,
	} {
		if err := measure(ctx, &c, progress); err != nil {
			return c, fmt.Errorf("calibrate: %w", err)
		}
	}
	return c, nil
}

// sizes are chosen so that datagrams hold dozens of messages, one message, and a piece.
var sizes = []int{64, 1350, 8000}

// measureProtocol measures what the engine does in computed runs. With few hosts, whose
// memory fits the caches as that of a single host does, it finds what datagrams and
// bytes cost; with many hosts what members cost.
func measureProtocol(ctx context.Context, c *Costs, progress func(string, ...any)) error {
	var few, many []tally
	for _, mtu := range []int{1500, 9000} {
		for _, hosts := range []int{2, 3, 8, 32, 64} {
			for _, size := range sizes {
				if hosts > 8 && size != 1350 {
					continue
				}
				progress("protocol: %d hosts, %d bytes, MTU %d", hosts, size, mtu)
				t, err := timeRun(ctx, Run{Hosts: hosts, Senders: min(hosts, 3), Size: size, MTU: mtu})
				if err != nil {
					return err
				}
				if hosts > 8 {
					many = append(many, t)
				} else {
					few = append(few, t)
				}
			}
		}
	}
	all := slices.Concat(many, few)

	// The time of a step, for each time that it was done, is a sum of what it does.
	// Messages, and own datagrams, have no time of their own.
	x := fitStep(few, Judge, func(w *work) []float64 {
		return []float64{float64(w[Judge].bytes), float64(w[Frame].count)}
	})
	c.Steps[Judge], c.Steps[Frame] = Cost{Each: x[0], Byte: x[1]}, Cost{Each: x[2]}
	x = fitStep(all, Pass, func(w *work) []float64 {
		return []float64{float64(w[Pass].members), float64(w[Own].count), float64(w[Own].bytes), float64(w[Judge].count)}
	})
	c.Steps[Pass], c.Steps[Own] = Cost{Each: x[0], Member: x[1]}, Cost{Each: x[2], Byte: x[3]}
	c.Steps[Judge].Each += x[4] // its place in the order
	x = fitStep(all, Ack, func(w *work) []float64 { return []float64{float64(w[Ack].members)} })
	c.Steps[Ack] = Cost{Each: x[0], Member: x[1]}
	for _, s := range []Step{Deliver, Pack} {
		x = fitStep(few, s, func(w *work) []float64 { return []float64{float64(w[s].bytes)} })
		c.Steps[s] = Cost{Each: x[0], Byte: x[1]}
	}
	return nil
}

// timeRun returns what all hosts did together, and the time that each step really took
// the machine that computed it. It does the run twice and returns the faster one.
func timeRun(ctx context.Context, r Run) (fastest tally, err error) {
	const readings = 100_000
	began := clock()
	for range readings {
		clock()
	}
	tick := (clock() - began) / readings
	recorded, least := RecordedCosts(), int64(math.MaxInt64)
	for range 2 {
		o, err := r.do(ctx, &recorded, clock, tick)
		if err != nil {
			return tally{}, err
		}
		var sum tally
		total := int64(0)
		for i := range o.tallies {
			sum.work.addAll(&o.tallies[i].work)
			for s, ns := range o.tallies[i].nanos {
				sum.nanos[s] += ns
				total += ns
			}
		}
		if total < least {
			fastest, least = sum, total
		}
	}
	return fastest, nil
}

// fitStep returns what a step costs each time, and what each unit of its work costs.
func fitStep(tallies []tally, s Step, units func(*work) []float64) []float64 {
	var rows []row
	for i := range tallies {
		t := &tallies[i]
		n := float64(t.work[s].count)
		if n < 1000 || t.nanos[s] <= 0 {
			continue
		}
		r := row{work: []float64{1}, took: float64(t.nanos[s]) / n}
		for _, u := range units(&t.work) {
			r.work = append(r.work, u/n)
		}
		rows = append(rows, r)
	}
	if len(rows) == 0 {
		return make([]float64, 1+len(units(new(work))))
	}
	return fit(rows)
}

// measureTake measures what is above the protocol: locks, the handle, and an application
// on the loop's goroutine that looks at every event.
func measureTake(ctx context.Context, c *Costs, progress func(string, ...any)) error {
	var rows []row
	for _, size := range sizes {
		whole, err := timeAlone(ctx, size)
		if err != nil {
			return err
		}
		r, err := Compute(ctx, Run{Hosts: 1, Size: size}, c)
		if err != nil {
			return err
		}
		// A processor that is alone on the loopback interface has no peers to send to.
		below := r.Nanos * (1 - r.Shares["send"] - r.Shares["take"])
		progress("alone: %d bytes: %.0f ns a message, of them %.0f below the handle", size, whole, below)
		rows = append(rows, row{[]float64{1, float64(size)}, max(whole-below, 1)})
	}
	x := fit(rows)
	c.Steps[Take] = Cost{Each: x[0], Byte: x[1]}
	return nil
}

// timeAlone returns the CPU time, in ns, of a message that a processor sends to
// itself, as fast as it can.
func timeAlone(ctx context.Context, size int) (float64, error) {
	p, err := evs.New(evs.Config{Cluster: "calibrate", ID: 1, Insecure: true})
	if err != nil {
		return 0, err
	}
	defer p.Close()
	h, err := p.Handle(evs.HandleOptions{})
	if err == nil {
		err = h.Join(ctx, evs.GroupNamed("calibrate"))
	}
	if err == nil {
		err = p.Start(ctx)
	}
	if err != nil {
		return 0, err
	}
	const warm, times = 200 * time.Millisecond, 5
	body := [][]byte{make([]byte, size)}
	var count, first, cpu int64
	var each []int64
	next := clock() + int64(warm)
	err = h.Serve(ctx, func(events []evs.Event) error {
		for i := range events {
			if events[i].Kind == evs.Deliver {
				count++
			}
		}
		for range 1024 {
			if err := h.TryMcastJoined(evs.Agreed, body...); errors.Is(err, evs.ErrQueueFull) {
				break
			} else if err != nil {
				return err
			}
		}
		if clock() < next {
			return nil
		}
		used, err := cpuTime()
		if err != nil {
			return err
		}
		if cpu > 0 && count > first {
			each = append(each, (used-cpu)*1000/(count-first)) // ps
		}
		if len(each) == times {
			return errEnough
		}
		first, cpu, next = count, used, clock()+int64(warm)
		return nil
	})
	if !errors.Is(err, errEnough) {
		return 0, fmt.Errorf("alone: %w", err)
	}
	return median(each) / 1000, nil
}

var errEnough = errors.New("enough")

var start = time.Now()

// clock returns the time in ns.
func clock() int64 { return int64(time.Since(start)) }

func median(times []int64) float64 {
	slices.Sort(times)
	return float64(times[len(times)/2])
}

// row is one measurement: so much of each kind of work took so long.
type row struct {
	work []float64
	took float64
}

// fit returns what each kind of work costs, at least 0, so that the sum of the squares of
// the relative errors is least. It improves one cost at a time until nothing changes
// (coordinate descent), which always ends at the least sum.
func fit(rows []row) []float64 {
	x := make([]float64, len(rows[0].work))
	errs := make([]float64, len(rows)) // relative
	for i := range errs {
		errs[i] = 1
	}
	for range 1_000_000 {
		changed := 0.0
		for j := range x {
			gradient, curvature := 0.0, 0.0
			for i, r := range rows {
				a := r.work[j] / r.took
				gradient += a * errs[i]
				curvature += a * a
			}
			if curvature == 0 {
				continue
			}
			next := max(x[j]+gradient/curvature, 0)
			for i, r := range rows {
				errs[i] -= (next - x[j]) * r.work[j] / r.took
			}
			changed = max(changed, math.Abs(next-x[j])*math.Sqrt(curvature))
			x[j] = next
		}
		if changed < 1e-12 {
			break
		}
	}
	return x
}
