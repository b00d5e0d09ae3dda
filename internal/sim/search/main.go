// Command search looks for situations in which the working tree is slower than a git revision, by default the last
// release. It runs random situations on both, in simulated time and with the default settings. At the top of the clone:
//
//	go run ./internal/sim/search                      search for ten minutes
//	go run ./internal/sim/search -time 20m HEAD~3     compare with another revision
//	go run ./internal/sim/search -only NAME           repeat a finding
//	go run ./internal/sim/search -promise -time 1m    only check the latency beside a slow member
//	go run ./internal/sim/search -script NAME         print a world, for stampede sim --verbose
//
// A situation that looks worse runs again with more seeds (compare.go). The confirmed ones are printed, the worst first.
// Their names are those of package situation, so a finding can become a row of internal/sim/speed.
//
// A comparison misses a fault that both sides have. So the report ends with two yardsticks, which do not fail the search:
// the ten healthy floods that are farthest below the goodput that their links allow, and the ten steady loads with the
// highest p99 latency among those for which docs/promises.md promises 5 ms.
//
// The exit status is 1 if the working tree breaks a promise, unless the revision fails there in the same way. It is also 1
// if, in a situation with at most one fault,
//
//   - a returning replica no longer catches up while the load lasts,
//   - latency, gap, packets, goodput or the time to catch up is twice as bad, or
//   - a healthy flood loses a fifth of its goodput.
//
// The last two count only on links of at least 100 Mbit/s, beyond the margin of the column (situation.Columns), and beyond
// what accepted.go allows. The status is 2 after an error or an interruption, if nothing could be compared, or if the time
// has run out before all situations that -count or -only asks for were compared.
//
// Situations with two faults are exempt from that list, because any change can move the sequencer to where the second fault is.
package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/signal"
	"syscall"
	"time"

	"stampede/internal/sim/situation"
	"stampede/internal/text/printable"
)

type options struct {
	root, revision string
	limit          time.Duration
	count          int
	seed           uint64
	only           string
	otherSeeds     bool
	promise        bool
}

func main() {
	o := options{root: "."}
	flag.DurationVar(&o.limit, "time", 10*time.Minute, "end after this `duration`, which begins when both sides are built")
	flag.IntVar(&o.count, "count", 0, "end after this `number` of situations (default: no limit)")
	flag.Uint64Var(&o.seed, "seed", 0, "the seed from which situations are drawn (default: a fresh one)")
	flag.StringVar(&o.only, "only", "", "run only the situations with these `names`, separated by spaces")
	flag.BoolVar(&o.otherSeeds, "other-seeds", false, "give the working tree other seeds; against HEAD, each finding is then a false alarm")
	flag.BoolVar(&o.promise, "promise", false, "draw only steady loads with a promised latency, and measure each once instead of comparing it")
	script := flag.String("script", "", "print the world of the situation with this `name`, for the seed 1 or that of -seed")
	flag.Usage = func() {
		fmt.Fprintln(printable.Stderr, "usage: go run ./internal/sim/search [flags] [revision]")
		flag.PrintDefaults()
	}
	flag.Parse()
	if flag.NArg() > 1 || o.limit <= 0 || o.count < 0 {
		flag.Usage()
		os.Exit(2)
	}
	o.revision = cmp.Or(flag.Arg(0), lastRelease)

	var err error
	if *script != "" {
		err = printScript(printable.Stdout, *script, cmp.Or(o.seed, 1))
	} else {
		o.seed = cmp.Or(o.seed, 1+rand.Uint64N(1e9))
		ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGPIPE)
		err = run(ctx, printable.Stdout, printable.NewProgress(printable.Stderr, printable.IsTerminal(os.Stderr)), o)
		stop()
	}
	if err != nil {
		fmt.Fprintln(printable.Stderr, err)
		if errors.Is(err, errSevere) {
			os.Exit(1)
		}
		os.Exit(2)
	}
}

var errInterrupted = errors.New("the search was interrupted")

var errSevere = errors.New("mend the findings in capitals, or list a slower situation with its reason in internal/sim/search/accepted.go")

func printScript(out io.Writer, name string, seed uint64) error {
	s, err := situation.Parse(name)
	if err != nil {
		return err
	}
	_, err = io.WriteString(out, s.Script(seed))
	return err
}

// run builds both sides, searches, and prints the report.
func run(ctx context.Context, out io.Writer, progress *printable.Progress, o options) error {
	s := search{options: o, progress: progress}
	if err := s.plan(); err != nil {
		return err
	}
	scratch, err := os.MkdirTemp("", "stampede-search-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(scratch)
	progress.Say("building " + o.revision + " and the working tree")
	if err := s.build(ctx, builder{o.root, scratch}); err != nil {
		progress.Clear()
		if ctx.Err() != nil {
			return errInterrupted
		}
		return err
	}
	err = s.compareAll(ctx)
	progress.Clear()
	s.report.print(out)
	if o.only == "" {
		if o.promise {
			fmt.Fprint(out, "-promise ")
		}
		fmt.Fprintf(out, "-seed %d -count %d draws the same situations\n", o.seed, s.drawn)
	}
	switch {
	case err != nil:
		return err
	case s.report.severe() > 0:
		return errSevere
	case len(s.report.withFigures()) == 0:
		return errors.New("nothing was compared: give more time, or name a revision that can run the situations")
	case s.count > 0 && (s.drawn < s.count || len(s.report.findings[unfinished]) > 0):
		return errors.New("the time has run out before the last situation: give more with -time, or see whether an unfinished one hangs")
	}
	return nil
}
