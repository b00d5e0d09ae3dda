package main

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/user"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"stampede/evs"
	"stampede/internal/daemon/conf"
	"stampede/internal/daemon/console"
	"stampede/internal/text/printable"
)

// sendFlags are the flags of the verb send.
type sendFlags struct {
	remote
	groups    []string
	guarantee conf.Guarantee
	lines     bool
	wait      bool
}

func sendVerb() *cobra.Command {
	f := &sendFlags{}
	c := f.verb(&cobra.Command{
		Use:   "send --group GROUP [flags] [MESSAGE...]",
		Short: "Send a message to groups",
		Long: `Send one message to one or more groups: the arguments, separated by blanks, or
standard input as it is if there are no arguments. With --lines, each line of
standard input is a message.

It returns when the daemon has accepted the message; the message is then sent
even if this program is killed. With --wait, and always with --lines, it returns
when all messages have their place in the order of the whole cluster. Only
clients that have joined a group by then receive them; this program joins none.`,
		Example: `  stampede send --group news hello everybody
  stampede send --group news --group sport --guarantee safe --wait < message
  tail -f log | stampede send --group log --lines`,
	}, 0, f.send)
	flags := c.Flags()
	flags.StringArrayVarP(&f.groups, "group", "g", nil, "group to send to; repeat it for several")
	flags.TextVar(&f.guarantee, "guarantee", conf.Guarantee{Guarantee: evs.Agreed}, conf.GuaranteeWords)
	flags.BoolVar(&f.lines, "lines", false, "send each line of standard input as a message")
	flags.BoolVar(&f.wait, "wait", false, "wait until the messages are ordered")
	f.withJSON(flags, "the number of messages as a JSON object")
	if err := c.RegisterFlagCompletionFunc("group", f.completeGroups()); err != nil {
		panic(err) // a mistake in this program: no such flag
	}
	return c
}

func (f *sendFlags) send(ctx context.Context, arg []string) error {
	groups, err := parseGroups(f.groups)
	switch {
	case err != nil:
		return err
	case len(groups) == 0:
		return badUsage(errors.New("--group is missing, as in stampede send --group news hello"))
	case f.lines && len(arg) > 0:
		return badUsage(errors.New("--lines reads standard input, but there are arguments too"))
	}
	for _, name := range f.groups {
		if strings.Contains(name, ",") {
			fmt.Fprintf(printable.Stderr, "warning: %s is one group, whose name has a comma; for several, repeat --group\n", strconv.Quote(name))
		}
	}
	h, err := f.open(ctx, evs.HandleOptions{})
	if err != nil {
		return err
	}
	defer h.Close()
	var sent atomic.Uint64
	err = f.untilRead(ctx, arg, func(message []byte) (err error) {
		if f.lines { // Flush waits for all of them together
			err = h.McastGroups(ctx, f.guarantee.Guarantee, groups, message)
		} else {
			_, err = h.McastConfirmed(ctx, f.guarantee.Guarantee, groups, message)
		}
		if err == nil {
			sent.Add(1)
		}
		return err
	})
	if err == nil && (f.wait || f.lines) {
		err = h.Flush(ctx)
	}
	if f.json {
		err = errors.Join(err, f.object(sentMessages{sent.Load()}))
	}
	return err
}

// untilRead sends all messages, or returns when ctx is done. A read of standard input
// that still waits then goes on until the program exits.
func (f *sendFlags) untilRead(ctx context.Context, arg []string, send func([]byte) error) error {
	done := make(chan error, 1)
	go func() { done <- f.all(arg, send) }()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// all sends the arguments, or standard input: whole or line by line.
func (f *sendFlags) all(arg []string, send func([]byte) error) error {
	switch {
	case f.lines:
		return f.eachLine(send)
	case len(arg) > 0:
		return send([]byte(strings.Join(arg, " ")))
	}
	message, err := io.ReadAll(io.LimitReader(standardInput(f.in), evs.MaxMessageLimit+1))
	if err != nil {
		return fmt.Errorf("standard input: %w", err)
	}
	return send(message)
}

func (f *sendFlags) eachLine(send func([]byte) error) error {
	next := console.Lines(standardInput(f.in), evs.MaxMessageLimit)
	for n := 1; ; n++ {
		line, err := next()
		if err == io.EOF {
			return nil
		}
		if err == nil {
			err = send([]byte(line))
		}
		if err != nil {
			return fmt.Errorf("line %d: %w", n, err)
		}
	}
}

// recvFlags are the flags of the verb recv.
type recvFlags struct {
	remote
	count     uint64
	raw       bool
	separator string
	hold      bool
}

func recvVerb() *cobra.Command {
	f := &recvFlags{}
	c := f.verb(&cobra.Command{
		Use:   "recv [flags] GROUP...",
		Short: "Print the messages of groups",
		Long: `Join groups and print their messages, in the order in which all members receive
them: the sender, its message number, the groups and the text, one message a
line. Characters that cannot be printed are escaped. --raw prints only the
payloads, unchanged; --json prints everything about a message.

It receives what is sent after it has joined; stampede wait GROUP waits for
that. It runs until --count messages have come, a signal, or the end of the
program that reads its output. If it is too slow, the daemon disconnects it,
except with --hold.`,
		Example: `  stampede recv news sport
  stampede recv --count 1 --timeout 10s --raw --separator '' news > message
  stampede recv --json news | jq -r 'select(.sender == 3) | .text'`,
		Args: arguments(1, anyNumber),
	}, 0, f.recv)
	c.ValidArgsFunction = f.completeGroups()
	flags := c.Flags()
	flags.Uint64VarP(&f.count, "count", "n", 0, "exit after this number of messages; 0 means never")
	flags.BoolVar(&f.raw, "raw", false, "print the payloads only")
	flags.StringVar(&f.separator, "separator", `\n`, `what --raw prints after each payload; \n, \t, \0 and \xff as in Go or C`)
	flags.BoolVar(&f.hold, "hold", false, "make the cluster wait for this program when it is slow")
	f.withJSON(flags, "messages as JSON, one a line")
	return c
}

func (f *recvFlags) recv(ctx context.Context, arg []string) error {
	groups, err := parseGroups(arg)
	if err != nil {
		return err
	}
	separator, err := unescape(f.separator)
	if err == nil && f.raw && f.json {
		err = errors.New("--raw and --json contradict each other")
	}
	if err != nil {
		return badUsage(err)
	}
	if f.raw {
		f.out = f.unfiltered()
	}
	o := evs.HandleOptions{}
	if f.hold {
		o.WhenFull = evs.OverflowBlock
	}
	return f.stream(ctx, o, groups, f.count, func(w *bufio.Writer, e *evs.Event) (counts bool, err error) {
		switch {
		case e.Kind != evs.Deliver:
			return false, nil
		case f.raw:
			w.Write(e.Payload)
			_, err = w.WriteString(separator)
		case f.json:
			err = writeRecord(w, e)
		default:
			_, err = fmt.Fprintln(w, console.Short(e))
		}
		return true, err
	})
}

func monitorVerb() *cobra.Command {
	r, count, all := &remote{}, uint64(0), false
	c := r.verb(&cobra.Command{
		Use:   "monitor [flags] [GROUP...]",
		Short: "Print configurations, and messages of groups",
		Long: `Print events, one on each line. The first one is the present configuration. Then
come all later configurations, with the processors that left and joined. For each
GROUP, also print its messages, and the programs that join and leave it.

--all prints the messages of all groups; the daemon's settings say who may do
that (admin-users). --json prints everything about an event.

It runs until --count events have come, a signal, or the end of the program that
reads its output.`,
		Example: `  stampede monitor
  stampede monitor news
  stampede monitor --all
  stampede monitor --json | jq -c 'select(.event == "regular") | .left'`,
	}, 0, func(ctx context.Context, arg []string) error {
		groups, err := parseGroups(arg)
		if err != nil {
			return err
		}
		if all && len(groups) > 0 {
			return badUsage(errors.New("--all and names of groups contradict each other"))
		}
		return r.stream(ctx, evs.HandleOptions{AllGroups: all, GroupChanges: !all}, groups, count, func(w *bufio.Writer, e *evs.Event) (counts bool, err error) {
			if r.json {
				return true, writeRecord(w, e)
			}
			_, err = fmt.Fprintln(w, console.Long(e, time.Now()))
			return true, err
		})
	})
	c.ValidArgsFunction = r.completeGroups()
	c.Flags().BoolVar(&all, "all", false, "print the messages of all groups")
	c.Flags().Uint64VarP(&count, "count", "n", 0, "exit after this number of events; 0 means never")
	r.withJSON(c.Flags(), "events as JSON, one a line")
	return c
}

// streamBatch is the number of events that are printed between two looks for a signal.
const streamBatch = 128

// stream joins groups and writes their events until count of them counted, or for ever if
// count is 0. It flushes before it waits for more.
func (r *remote) stream(ctx context.Context, o evs.HandleOptions, groups []evs.Group, count uint64,
	write func(*bufio.Writer, *evs.Event) (counts bool, err error)) error {
	done := uint64(0)
	ended := func(err error) error { // a signal may come while open still waits for the daemon
		if errors.Is(err, context.Canceled) && count > 0 {
			return fmt.Errorf("interrupted: %d of %d came", done, count)
		}
		return untilSignal(err)
	}
	h, err := r.open(ctx, o, groups...)
	if err != nil {
		return ended(err)
	}
	defer h.Close()
	w, events := bufio.NewWriterSize(r.out, 64<<10), make([]evs.Event, streamBatch)
	for {
		n, err := h.Receive(ctx, events)
		if err != nil {
			return ended(err)
		}
		for i := 0; i < n && (count == 0 || done < count); i++ {
			counts, err := write(w, &events[i])
			if err != nil {
				return err
			}
			if counts {
				done++
			}
		}
		if err := w.Flush(); err != nil || count > 0 && done == count {
			return err
		}
	}
}

// writeRecord writes an event as JSON.
func writeRecord(w *bufio.Writer, e *evs.Event) error {
	enc := json.NewEncoder(w)
	enc.SetEscapeHTML(false)
	return enc.Encode(console.RecordOf(e, time.Now()))
}

// unescape replaces the escapes of --separator: those of Go, and \0.
func unescape(text string) (string, error) {
	var b []byte
	for rest := text; rest != ""; {
		if len(rest) > 1 && rest[:2] == `\0` {
			b, rest = append(b, 0), rest[2:]
			continue
		}
		r, multibyte, tail, err := strconv.UnquoteChar(rest, 0)
		if err != nil {
			return "", fmt.Errorf(`--separator: %q has an unknown escape: use \n, \t, \0, \xff or \\`, text)
		}
		switch {
		case rest[0] != '\\':
			b = append(b, rest[:len(rest)-len(tail)]...) // as it is, even if it is not UTF-8
		case r < 0x80 || !multibyte:
			b = append(b, byte(r))
		default:
			b = append(b, string(r)...)
		}
		rest = tail
	}
	return string(b), nil
}

// chatFlags are the flags of the verb chat.
type chatFlags struct {
	remote
	name      string
	guarantee conf.Guarantee
}

func chatVerb() *cobra.Command {
	f := &chatFlags{}
	c := f.verb(&cobra.Command{
		Use:   "chat [flags] GROUP",
		Short: "Talk to everybody who has joined a group",
		Long: `Join a group, send each line that you type with your name before it, and print
all messages of the group with the sender's processor. Everybody sees the same
lines in the same order. Processors that join and leave the cluster are shown
too, and so is what stampede send sends.

On a terminal the line that you type stays at the bottom; Ctrl-D or Ctrl-C ends
the chat. With pipes it ends when all of standard input has been sent and has
come back.`,
		Example: `  stampede chat news
  stampede chat --name alice news
  echo good morning | stampede chat --name cron news`,
		Args: arguments(1, 1),
	}, 0, f.chat)
	c.ValidArgsFunction = f.completeGroups()
	flags := c.Flags()
	flags.StringVar(&f.name, "name", "", "your name (default that of your account)")
	flags.TextVar(&f.guarantee, "guarantee", conf.Guarantee{Guarantee: evs.Agreed}, conf.GuaranteeWords)
	f.withJSON(flags, "events as JSON, one a line")
	return c
}

// maxChatLine is the length of the longest line that can be typed, in bytes.
const maxChatLine = 64 << 10

func (f *chatFlags) chat(ctx context.Context, arg []string) error {
	groups, err := parseGroups(arg)
	if err != nil {
		return err
	}
	if f.name == "" {
		f.name = "somebody"
		if u, err := user.Current(); err == nil {
			f.name = u.Username
		}
	}
	h, err := f.open(ctx, evs.HandleOptions{Name: f.name, GroupChanges: true}, groups...)
	if err != nil {
		return untilSignal(err)
	}
	defer h.Close()
	lines, out := console.Lines(standardInput(f.in), maxChatLine), f.out
	if f.in == os.Stdin && !f.json {
		p, err := console.NewPrompt(os.Stdin, os.Stdout)
		if err != nil {
			return err
		}
		if p != nil {
			defer p.Close()
			lines, out = p.Line, p
		}
	}
	c := console.Chat{
		Handle: h, Name: f.name, Guarantee: f.guarantee.Guarantee, Lines: lines,
		Show: func(e *evs.Event, lines []string) error {
			w := bufio.NewWriter(out)
			if f.json {
				return cmp.Or(writeRecord(w, e), w.Flush())
			}
			for _, line := range lines {
				fmt.Fprintln(w, line)
			}
			return w.Flush()
		},
	}
	return untilSignal(c.Run(ctx))
}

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
	due    time.Time // when it was to be sent
	sent   time.Time
}

const (
	// pingPatience is how long the next ping waits for the one before, if the interval is
	// shorter.
	pingPatience = 10 * time.Millisecond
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
	var flying []flight // oldest first
	var least, most time.Time
	for n := uint64(1); f.count == 0 || n <= f.count; n++ {
		for _, t := range trips {
			var err error
			if flying, err = f.land(ctx, p, flying, least, most); err != nil {
				return err
			}
			x := flight{trips: t, round: n, due: most, sent: time.Now()}
			if len(flying) == 0 {
				x.due = x.sent
			}
			within, cancel := context.WithDeadline(ctx, x.due.Add(f.within))
			x.number, err = p.Send(within, t.Guarantee())
			cancel()
			if err != nil && (ctx.Err() != nil || !errors.Is(err, context.DeadlineExceeded)) {
				return err
			}
			flying = append(flying, x)
			least, most = x.due.Add(f.interval), x.due.Add(max(f.interval, pingPatience))
		}
	}
	_, err := f.land(ctx, p, flying, time.Time{}, most.Add(f.within))
	return err
}

// land takes the pings that come back until least, and then until all have, but not after most.
// It returns those that have not come back and are not lost yet.
func (f *pingFlags) land(ctx context.Context, p *console.Pinger, flying []flight, least, most time.Time) ([]flight, error) {
	for {
		now := time.Now()
		for len(flying) > 0 && !now.Before(flying[0].due.Add(f.within)) {
			flying[0].trips.Lost()
			if err := f.print(&flying[0], "lost"); err != nil {
				return nil, err
			}
			flying = flying[1:]
		}
		until := least
		if len(flying) > 0 {
			until = most
			if lost := flying[0].due.Add(f.within); lost.Before(most) {
				until = lost
			}
		}
		if !now.Before(until) {
			return flying, nil
		}
		wait, cancel := context.WithDeadline(ctx, until)
		number, came, err := p.Receive(wait)
		cancel()
		switch i := slices.IndexFunc(flying, func(x flight) bool { return x.number == number }); {
		case ctx.Err() != nil:
			return nil, ctx.Err()
		case errors.Is(err, context.DeadlineExceeded):
		case err != nil:
			return nil, err
		case i >= 0:
			took := came.Sub(flying[i].sent)
			flying[i].trips.Came(took)
			if err := f.print(&flying[i], console.Latency(took)); err != nil {
				return nil, err
			}
			flying = slices.Delete(flying, i, i+1)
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
	Bytes int                   `json:"bytes"` // of a message
	Trips []console.TripSummary `json:"trips"` // one for each guarantee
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
