package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"stampede/evs"
	"stampede/internal/daemon/conf"
	"stampede/internal/daemon/console"
)

// pingFlags are the flags of the verb ping.
type pingFlags struct {
	remote
	count      uint64
	interval   time.Duration
	within     time.Duration
	size       int
	guarantees []string
	quiet      bool
}

func pingVerb() *cobra.Command {
	f := &pingFlags{}
	c := f.verb(&cobra.Command{
		Use:   "ping",
		Short: "Measure round trips through the cluster",
		Long: `Send messages to a group that only this program has joined, and measure the time
until each comes back: an agreed message when it has its place in the order of
the whole cluster, a safe one when all members have it. The way to the daemon
and back is included.

A message that does not come back within --within is lost, and the exit status
is then 5. The next ones are sent meanwhile. A signal ends the measurement, and
the summary is printed.`,
		Example: `  stampede ping
  stampede ping --count 1000 --interval 1ms --quiet
  stampede ping --guarantee safe --json | jq .trips[0].p99_ns`,
		Args: arguments(0, 0),
	}, 0, f.ping)
	flags := c.Flags()
	flags.Uint64VarP(&f.count, "count", "n", 5, "messages of each guarantee; 0 means until a signal")
	flags.DurationVarP(&f.interval, "interval", "i", 200*time.Millisecond, "time between them")
	flags.DurationVar(&f.within, "within", 2*time.Second, "time after which a message counts as lost")
	flags.IntVarP(&f.size, "size", "s", 64, fmt.Sprintf("bytes of a message, at least %d", console.LeastPing))
	flags.StringSliceVar(&f.guarantees, "guarantee", []string{"agreed", "safe"}, conf.GuaranteeWords+", several with commas")
	flags.BoolVarP(&f.quiet, "quiet", "q", false, "print the summary only")
	f.withJSON(flags, "the summary as one JSON object")
	return c
}

func (f *pingFlags) ping(ctx context.Context, _ []string) error {
	guarantees, err := f.parse()
	if err != nil {
		return badUsage(err)
	}
	h, err := f.open(ctx, evs.HandleOptions{})
	if err != nil {
		return err
	}
	defer h.Close()
	p, err := console.NewPinger(ctx, h, f.size)
	if err != nil {
		return err
	}
	var trips []*console.Trips
	for _, g := range guarantees {
		trips = append(trips, console.NewTrips(g))
	}
	err = untilSignal(f.rounds(ctx, p, trips))
	return errors.Join(err, f.summary(trips))
}

func (f *pingFlags) parse() (list []evs.Guarantee, err error) {
	for _, word := range f.guarantees {
		var g conf.Guarantee
		if err := g.UnmarshalText([]byte(word)); err != nil {
			return nil, fmt.Errorf("--guarantee: %w", err)
		}
		if slices.Contains(list, g.Guarantee) {
			return nil, fmt.Errorf("--guarantee: %s is there twice", word)
		}
		list = append(list, g.Guarantee)
	}
	switch {
	case len(list) == 0:
		return nil, errors.New("--guarantee is empty: name one or more of " + conf.GuaranteeWords)
	case f.size < console.LeastPing || f.size > evs.MaxMessageLimit:
		return nil, fmt.Errorf("--size %d is not within %d and %d", f.size, console.LeastPing, evs.MaxMessageLimit)
	case f.interval < 0:
		return nil, fmt.Errorf("--interval %v is negative", f.interval)
	case f.within <= 0:
		return nil, fmt.Errorf("--within %v must be more than 0", f.within)
	}
	return list, nil
}

// A flight is a ping that has not come back yet.
type flight struct {
	trips  *console.Trips
	round  uint64
	number uint64
	due    time.Time // time at which the ping was scheduled to be sent; its timeout (--within) counts from then
	sent   time.Time
}

const (
	// minAnswerWait is how long the next ping waits for the answer to the previous one, if
	// --interval is shorter than this.
	minAnswerWait = 10 * time.Millisecond
	// warmUp is the longest time for pings that are not counted. They wake up programs and
	// caches.
	warmUp = 100 * time.Millisecond
)

// rounds sends messages of each guarantee in turn, one at each interval, so that all are
// measured under the same conditions. If none comes back, it takes as long as all intervals and
// f.within together.
func (f *pingFlags) rounds(ctx context.Context, p *console.Pinger, trips []*console.Trips) error {
	first, cancel := context.WithTimeout(ctx, min(f.within, warmUp))
	for range 3 {
		p.Ping(first, trips[0].Guarantee()) // the next one reports an error
	}
	cancel()
	var inFlight []flight // pings that were sent and are neither answered nor timed out, oldest first
	var least, most time.Time
	for n := uint64(1); f.count == 0 || n <= f.count; n++ {
		for _, t := range trips {
			var err error
			if inFlight, err = f.awaitAnswers(ctx, p, inFlight, least, most); err != nil {
				return err
			}
			x := flight{trips: t, round: n, due: most, sent: time.Now()}
			if len(inFlight) == 0 {
				x.due = x.sent
			}
			within, cancel := context.WithDeadline(ctx, x.due.Add(f.within))
			x.number, err = p.Send(within, t.Guarantee())
			cancel()
			if err != nil && (ctx.Err() != nil || !errors.Is(err, context.DeadlineExceeded)) {
				return err
			}
			inFlight = append(inFlight, x)
			least, most = x.due.Add(f.interval), x.due.Add(max(f.interval, minAnswerWait))
		}
	}
	_, err := f.awaitAnswers(ctx, p, inFlight, time.Time{}, most.Add(f.within))
	return err
}

// awaitAnswers receives answers until the time least, and then until all pings are answered, but not after the time most.
// It returns those that have not come back and are not lost yet.
func (f *pingFlags) awaitAnswers(ctx context.Context, p *console.Pinger, inFlight []flight, least, most time.Time) ([]flight, error) {
	for {
		now := time.Now()
		for len(inFlight) > 0 && !now.Before(inFlight[0].due.Add(f.within)) {
			inFlight[0].trips.Lost()
			if err := f.print(&inFlight[0], "lost"); err != nil {
				return nil, err
			}
			inFlight = inFlight[1:]
		}
		until := least
		if len(inFlight) > 0 {
			until = most
			if lost := inFlight[0].due.Add(f.within); lost.Before(most) {
				until = lost
			}
		}
		if !now.Before(until) {
			return inFlight, nil
		}
		wait, cancel := context.WithDeadline(ctx, until)
		number, came, err := p.Receive(wait)
		cancel()
		switch i := slices.IndexFunc(inFlight, func(x flight) bool { return x.number == number }); {
		case ctx.Err() != nil:
			return nil, ctx.Err()
		case errors.Is(err, context.DeadlineExceeded):
		case err != nil:
			return nil, err
		case i >= 0:
			took := came.Sub(inFlight[i].sent)
			inFlight[i].trips.Came(took)
			if err := f.print(&inFlight[i], console.Latency(took)); err != nil {
				return nil, err
			}
			inFlight = slices.Delete(inFlight, i, i+1)
		}
	}
}

func (f *pingFlags) print(x *flight, result string) error {
	if f.quiet || f.json {
		return nil
	}
	_, err := fmt.Fprintf(f.out, "%v %d: %s\n", x.trips.Guarantee(), x.round, result)
	return err
}

// measuredTrips is the JSON of ping.
type measuredTrips struct {
	Bytes int                   `json:"bytes"` // size of each ping message in bytes
	Trips []console.TripSummary `json:"trips"` // statistics of the round trips, one entry for each delivery guarantee that was measured
}

// summary prints the results. Lost messages are an error.
func (f *pingFlags) summary(trips []*console.Trips) error {
	all, lost := measuredTrips{Bytes: f.size}, uint64(0)
	var err error
	for _, t := range trips {
		s := t.Summary()
		lost += s.Lost
		all.Trips = append(all.Trips, s)
		if !f.json {
			err = errors.Join(err, s.Write(f.out))
		}
	}
	if f.json {
		err = f.object(all)
	}
	if err == nil && lost > 0 {
		return fmt.Errorf("%d did not come back within %v: %w", lost, f.within, context.DeadlineExceeded)
	}
	return err
}
