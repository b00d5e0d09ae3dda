package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"stampede/evs"
	"stampede/internal/daemon"
	"stampede/internal/daemon/console"
)

// topFlags are the flags of the verb top.
type topFlags struct {
	remote
	interval time.Duration
	count    uint64
	once     bool
	noPing   bool
}

func topVerb() *cobra.Command {
	f := &topFlags{}
	c := f.verb(&cobra.Command{
		Use:   "top",
		Short: "Show the daemon's load again and again",
		Long: `Show the members, the rates of messages, events and datagrams, the round trip of
an agreed and a safe message, queues, clients, and what was dropped or refused.
Rates are averages since the screen before.

On a terminal each screen replaces the one before; elsewhere they follow each
other. To measure round trips it connects as a client and sends two messages for
each screen.`,
		Example: `  stampede top
  stampede top --once
  stampede top --json --interval 10s | jq -c '[.time, .rates.messages]'`,
		Args: arguments(0, 0),
	}, 0, f.top)
	flags := c.Flags()
	flags.DurationVarP(&f.interval, "interval", "i", time.Second, "time between two screens, at least 10ms")
	flags.Uint64VarP(&f.count, "count", "n", 0, "exit after this number of screens; 0 means never")
	flags.BoolVar(&f.once, "once", false, "the same as --count 1")
	flags.BoolVar(&f.noPing, "no-ping", false, "do not measure round trips")
	f.withJSON(flags, "JSON, one line each time")
	return c
}

const leastInterval = 10 * time.Millisecond

func (f *topFlags) top(ctx context.Context, _ []string) error {
	if f.interval < leastInterval {
		return badUsage(fmt.Errorf("--interval %v is less than %v", f.interval, leastInterval))
	}
	switch {
	case f.once && f.count > 1:
		return badUsage(fmt.Errorf("--once and --count %d contradict each other", f.count))
	case f.once:
		f.count = 1
	}
	c, err := f.control(ctx)
	if err != nil {
		return err
	}
	defer c.Close()
	var p *console.Pinger
	if !f.noPing {
		h, err := f.open(ctx, evs.HandleOptions{})
		if err != nil {
			return fmt.Errorf("%w (top --no-ping needs no place among the clients)", err)
		}
		defer h.Close()
		if p, err = console.NewPinger(ctx, h, console.LeastPing); err != nil {
			return err
		}
	}
	return untilSignal(f.watch(ctx, c, p))
}

// watch takes a sample at each interval and shows what happened since the one before.
func (f *topFlags) watch(ctx context.Context, c *daemon.Control, p *console.Pinger) error {
	before, err := console.Take(ctx, c, p)
	if err != nil {
		return err
	}
	out := f.unfiltered()
	file, _ := out.w.(*os.File)
	screen := console.NewScreen(out, file)
	tick := time.NewTicker(f.interval)
	defer tick.Stop()
	for n := uint64(1); ; n++ {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-tick.C:
		}
		now, err := console.Take(ctx, c, p)
		if err != nil {
			return err
		}
		if err := f.show(screen, console.NewFrame(before, now)); err != nil || n == f.count {
			return err
		}
		before = now
	}
}

func (f *topFlags) show(screen *console.Screen, frame *console.Frame) error {
	if f.json {
		return json.NewEncoder(f.out).Encode(frame)
	}
	var text strings.Builder
	return errors.Join(frame.Write(&text), screen.Show(text.String()))
}
