package bench

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"stampede/bench/internal/worker"
	"stampede/evs"
	"stampede/internal/lab"
	"stampede/internal/remote/hosts"
	"stampede/internal/testkit/testenv"
)

// short is a run of some hundred messages.
func short() Scenario {
	s := Default()
	s.Warmup, s.Duration = 10*time.Millisecond, 50*time.Millisecond
	return s.named()
}

// runOnce runs s on the hosts that start starts.
func runOnce(t *testing.T, s *Scenario, start starter) Result {
	return newTestBench(start).run(t.Context(), &site{}, s)
}

func TestRunCountsAndAgrees(t *testing.T) {
	t.Parallel()
	for _, c := range []func(*Scenario){
		func(s *Scenario) {},
		func(s *Scenario) { s.Via = "receive" },
		func(s *Scenario) { s.Via = "events" },
		func(s *Scenario) { s.Rate = 500 },
		func(s *Scenario) { s.Rate, s.Via = 500, "serve" },
		func(s *Scenario) { s.Via = "poll" },
		func(s *Scenario) { s.Rate, s.Via = 500, "poll" },
		func(s *Scenario) { s.Size = 0 },
		func(s *Scenario) { s.Size = 7 },
		func(s *Scenario) { s.Size = 16 },
		func(s *Scenario) { s.Senders = 1 },
		func(s *Scenario) { s.Hosts, s.Senders = 1, 1 },
		func(s *Scenario) { s.Guarantee = "fifo" },
		func(s *Scenario) { s.Guarantee = "unordered" },
		func(s *Scenario) { s.Guarantee = "safe" },
		func(s *Scenario) { s.Warmup = 0 },
	} {
		s := short()
		c(&s)
		t.Run(fmt.Sprintf("%s, %d B, %s, %d of %d", s.Name, s.Size, s.Guarantee, s.Senders, s.Hosts), func(t *testing.T) {
			r := runOnce(t, &s, newHub(s.Hosts).start)
			if err := r.Wrong(); err != nil {
				t.Fatal(err)
			}
			wantPlausible(t, &s, &r)
		})
	}
}

// wantPlausible checks what must hold of every good result.
func wantPlausible(t *testing.T, s *Scenario, r *Result) {
	t.Helper()
	if !r.OrderOK || r.DeliveredPerS <= 0 || r.MBPerS != r.DeliveredPerS*float64(s.Size)/1e6 {
		t.Errorf("order %v, %g messages/s, %g MB/s", r.OrderOK, r.DeliveredPerS, r.MBPerS)
	}
	if len(r.PerHost) != s.Hosts {
		t.Fatalf("results of %d hosts", len(r.PerHost))
	}
	var sent uint64
	for _, h := range r.PerHost {
		if (h.Sent > 0) != (h.Host <= s.Senders) {
			t.Errorf("host %d of %d senders sent %d", h.Host, s.Senders, h.Sent)
		}
		sent += h.Sent
	}
	for _, h := range r.PerHost {
		if want := sent - uint64(s.Senders*s.handles()); h.Delivered != want || want == 0 { // but for the markers
			t.Errorf("host %d delivered %d of %d", h.Host, h.Delivered, want)
		}
		if h.DeliveredPerS < r.DeliveredPerS {
			t.Errorf("host %d delivered %g/s, less than the least, %g/s", h.Host, h.DeliveredPerS, r.DeliveredPerS)
		}
	}
	// A busy machine may keep a flood waiting all the measured time; slots it cannot.
	if s.Rate > 0 && (r.LatencyUS == nil || r.LatencyAllUS == nil) || s.Size < worker.StampEnd && r.LatencyUS != nil {
		t.Errorf("latency %v, %v", r.LatencyUS, r.LatencyAllUS)
	}
	if l := r.LatencyUS; l != nil && (l.P50 <= 0 || l.P50 > l.P90 || l.P90 > l.P99 || l.P99 > l.P999 || l.P999 > l.Max) {
		t.Errorf("latency %+v", *l)
	}
}

func TestPacedSourceSendsEverySlot(t *testing.T) {
	s := short()
	s.Rate, s.Warmup, s.Duration = 400, 0, 200*time.Millisecond
	r := newTestBench(newHub(s.Hosts).start).run(t.Context(), &site{}, &s)
	if err := r.Wrong(); err != nil {
		t.Fatal(err)
	}
	// Host i begins i thirds of an interval after the first, and the last slots are delayed by four fifths of one.
	for i, due := range []uint64{80, 79, 79} {
		if sent := r.PerHost[i].Sent; sent != due+1 {
			t.Errorf("host %d sent %d, want %d and the marker", i+1, sent, due)
		}
	}
	if n := r.LatencyUS.Count; n != 238 {
		t.Errorf("%d messages were timed, want all 238", n)
	}
	if n := r.LatencyAllUS.Count; n != 3*238 {
		t.Errorf("%d deliveries were timed, want all 714", n)
	}
}

// The hosts learn of the run only after its end, as they would on a machine that stands still.
func TestShortRunEndsAfterEnoughMessages(t *testing.T) {
	for line, want := range map[string]uint64{
		"via=serve": 16383, "via=receive": 16383, "via=poll": 16383, "size=60000": 15, "rate=1000 senders=1": 60,
	} {
		t.Run(line, func(t *testing.T) {
			s := short()
			for _, a := range parseLine(line, s.Hosts) {
				testenv.Must(t, s.set(a.flag, a.values[0]))
			}
			b := newTestBench(newHub(s.Hosts).start)
			b.lead = -time.Second
			b.grace = 0
			r := b.run(t.Context(), &site{}, &s)
			testenv.Must(t, r.Wrong())
			if r.delivered() < want || r.DeliveredPerS == 0 || r.DurationS < 1 || r.Tries != 0 {
				t.Errorf("%d of %d messages, %g/s for %g s, after %d tries", r.delivered(), want, r.DeliveredPerS, r.DurationS, r.Tries)
			}
			if warnings := caveats([]Result{r}, (*Result).title); s.Rate == 0 && !strings.Contains(fmt.Sprint(warnings), "whole run") {
				t.Errorf("the warnings hide the standstill: %q", warnings)
			}
		})
	}
}

// slots is a client that only tells when its first message is due.
type slots chan int64

func (s slots) Run(ctx context.Context, t *worker.Schedule) error {
	s <- t.First
	<-ctx.Done()
	return nil
}
func (slots) Delivered() uint64 { return 0 }
func (slots) Complete() bool    { return true }
func (slots) Report() worker.Client {
	return worker.Client{Order: worker.Digest{Senders: make([]worker.Seen, Default().Senders)}}
}

// Clients that share a host, as goroutines or as processes in C, do not all send at once.
func TestClientsTakeTurns(t *testing.T) {
	testenv.NotShort(t)
	t.Parallel()
	for _, via := range []string{"daemon", "libevs"} {
		s := short()
		s.Via, s.Clients, s.Rate, s.Duration = via, 4, 100, 50*time.Millisecond
		n := s.Hosts * s.Clients
		first := make(slots, n)
		open := func(_ context.Context, a *worker.Assignment) (*worker.System, error) {
			x := &worker.System{State: func() *worker.State { return nil }, Close: func() error { return nil }}
			if !a.Daemon {
				x.Clients = slices.Repeat([]worker.Runner{first}, max(1, a.Plan.Clients))
			}
			return x, nil
		}
		start := func(name string, _ hosts.Launcher, _ *Scenario, command []string) (*hosts.Process, error) {
			return hosts.Func(name, func(ctx context.Context, in io.Reader, out io.Writer) error {
				if len(command) > 0 { // a program in C, which reads a payload first
					io.CopyN(io.Discard, in, int64(s.Size))
					in = io.MultiReader(strings.NewReader(`{"Assignment": {}}`), in)
				}
				return worker.Work(ctx, in, out, open)
			}), nil
		}
		if r := newTestBench(start).run(t.Context(), &site{}, &s); r.Error != "" || len(first) != n {
			t.Fatalf("via %s: %d clients have run: %s", via, len(first), r.Error)
		}
		var at []int64
		for range n {
			at = append(at, <-first)
		}
		slices.Sort(at)
		for i := range at {
			if want := int64(i) * 1e9 / int64(100*s.Hosts); max(at[i]-at[0]-want, want-at[i]+at[0]) > 2 {
				t.Errorf("via %s: client %d begins after %d ns, want %d", via, i, at[i]-at[0], want)
			}
		}
	}
}

// wrongs are ways to deliver to host 2 what was not sent or promised.
var wrongs = []struct {
	name             string
	wrong            func(n int, e evs.Event, kept *[]evs.Event) []evs.Event
	lost, duplicates uint64
	fine             []string // guarantees that allow it
}{
	{"swapped with the next", func(n int, e evs.Event, kept *[]evs.Event) []evs.Event {
		switch n {
		case 100:
			*kept = append(*kept, e)
			return nil
		case 101:
			return append([]evs.Event{e}, *kept...)
		}
		return []evs.Event{e}
	}, 0, 0, []string{"unordered"}},
	{"lost", func(n int, e evs.Event, _ *[]evs.Event) []evs.Event {
		if n == 100 || n == 102 {
			return nil
		}
		return []evs.Event{e}
	}, 2, 0, nil},
	{"twice", func(n int, e evs.Event, _ *[]evs.Event) []evs.Event {
		if n == 100 {
			return []evs.Event{e, e}
		}
		return []evs.Event{e}
	}, 0, 1, nil},
	{"damaged at its end", func(n int, e evs.Event, _ *[]evs.Event) []evs.Event {
		if n == 100 {
			e.Payload = slices.Clone(e.Payload)
			e.Payload[len(e.Payload)-1] ^= 1
		}
		return []evs.Event{e}
	}, 0, 0, nil},
	{"cut", func(n int, e evs.Event, _ *[]evs.Event) []evs.Event {
		if n == 100 {
			e.Payload = e.Payload[:len(e.Payload)-1]
		}
		return []evs.Event{e}
	}, 0, 0, nil},
}

func TestRunFindsWhatIsWrong(t *testing.T) {
	t.Parallel()
	for _, w := range wrongs {
		for _, g := range guarantees {
			t.Run(w.name+"/"+g.word, func(t *testing.T) {
				t.Parallel()
				s := short()
				s.Guarantee, s.Senders = g.word, 1 // all swaps are of one sender
				s.Rate = 10_000                    // so that there are enough messages, also on a busy machine
				h := newHub(s.Hosts)
				var kept []evs.Event
				h.wrong = func(host, n int, e evs.Event) []evs.Event {
					if host != 2 {
						return []evs.Event{e}
					}
					return w.wrong(n, e, &kept)
				}
				r := newTestBench(h.start)
				if w.lost > 0 { // which is waited for
					r.stalled = 3 * time.Second
				}
				wantWrong(t, r.run(t.Context(), &site{}, &s), w.lost, w.duplicates, slices.Contains(w.fine, g.word))
			})
		}
	}
}

func wantWrong(t *testing.T, r Result, lost, duplicates uint64, fine bool) {
	t.Helper()
	if r.Error != "" {
		t.Fatal(r.Error)
	}
	if r.Lost != lost || r.Duplicates != duplicates {
		t.Errorf("lost %d, twice %d; want %d, %d", r.Lost, r.Duplicates, lost, duplicates)
	}
	if (r.Wrong() == nil) != fine {
		t.Errorf("wrong: %v, want fine %v", r.Wrong(), fine)
	}
	if !fine && lost == 0 && r.OrderOK {
		t.Error("the order is called right")
	}
	if !fine && (r.DeliveredPerS != 0 || r.MBPerS != 0 || r.CPUNsPerDelivery != 0 || r.LatencyUS != nil || r.PerHost[0].LatencyUS != nil || r.PerHost[0].DeliveredPerS != 0) {
		t.Errorf("it has figures: %+v", r)
	}
}

// Two messages of two senders in another order at one host only: just the
// guarantees of one order for all forbid it.
func TestRunFindsTwoOrders(t *testing.T) {
	t.Parallel()
	for guarantee, fine := range map[string]bool{"agreed": false, "safe": false, "fifo": true, "unordered": true} {
		t.Run(guarantee, func(t *testing.T) {
			s := short()
			s.Guarantee, s.Rate = guarantee, 10_000
			h := newHub(s.Hosts)
			var kept []evs.Event // one, behind which the next of another sender goes first
			swapped := false
			h.wrong = func(host, n int, e evs.Event) []evs.Event {
				events := []evs.Event{e}
				if host != 3 || n < 100 || swapped {
					return events
				}
				events, kept = kept, events
				if len(events) == 1 && events[0].Sender != e.Sender {
					swapped = true
					return append(kept, events...)
				}
				return events
			}
			wantWrong(t, newTestBench(h.start).run(t.Context(), &site{}, &s), 0, 0, fine)
			if !swapped {
				t.Error("no two messages were swapped")
			}
		})
	}
}

func TestRunTellsHowAHostFailed(t *testing.T) {
	s := short()
	h := newHub(s.Hosts)
	script := func(text string) starter {
		return func(name string, at hosts.Launcher, _ *Scenario, _ []string) (*hosts.Process, error) {
			return hosts.Start(name, at.Command("sh", "-c", text))
		}
	}
	testenv.NeedCommand(t, "sh")
	for _, c := range []struct {
		name string
		bad  starter
		want string
	}{
		{"dies", script("echo out of luck >&2; kill -9 $$"), "host 2 died: signal: killed: out of luck"},
		{"ends", script("exit 0"), "host 2 died: it exited too early"},
		{"babbles", script("head -c 1 >/dev/null; echo hello; cat"), "host 2 wrote something that is not a report"},
		{"does not start", func(string, hosts.Launcher, *Scenario, []string) (*hosts.Process, error) {
			return nil, errors.New("host 2: no such file")
		}, "host 2: no such file"},
		{"fails", goroutine(func(context.Context, *worker.Assignment) (*worker.System, error) {
			return nil, errors.New("evs: Config.MTU: not today")
		}), "host 2: evs: Config.MTU: not today"},
	} {
		t.Run(c.name, func(t *testing.T) {
			r := newTestBench(func(name string, at hosts.Launcher, s *Scenario, command []string) (*hosts.Process, error) {
				if name == "host 2" {
					return c.bad(name, at, s, command)
				}
				return h.start(name, at, s, command)
			}).run(t.Context(), &site{}, &s)
			if !strings.Contains(r.Error, c.want) || r.Wrong() == nil || r.OrderOK {
				t.Errorf("error %q, want %q", r.Error, c.want)
			}
		})
	}
}

func TestRunTriesAgainWhenAnAddressIsTaken(t *testing.T) {
	for _, c := range []struct {
		taken int // times
		ok    bool
	}{{tries - 1, true}, {tries, false}} {
		s := short()
		h := newHub(s.Hosts)
		try := 0
		r := newTestBench(func(name string, at hosts.Launcher, s *Scenario, command []string) (*hosts.Process, error) {
			if name == "host 1" {
				try++
			}
			if try > c.taken {
				return h.start(name, at, s, command)
			}
			return goroutine(func(ctx context.Context, a *worker.Assignment) (*worker.System, error) {
				if a.Host == 1 {
					return nil, fmt.Errorf("sock: bind: %w", syscall.EADDRINUSE)
				}
				<-ctx.Done() // the others wait for host 1
				return nil, ctx.Err()
			})(name, at, s, command)
		}).run(t.Context(), &site{}, &s)
		if ok := r.Wrong() == nil; ok != c.ok || r.Tries != tries || len(r.Repeated) != tries-1 || !strings.Contains(r.Repeated[0], "in use") {
			t.Errorf("address taken %d times: %v after %q", c.taken, r.Wrong(), r.Repeated)
		}
	}
}

func TestCancelledRunEnds(t *testing.T) {
	s := short()
	s.Duration = time.Hour
	h := newHub(s.Hosts)
	ctx, cancel := context.WithCancelCause(t.Context())
	why := errors.New("enough")
	h.wrong = func(_, n int, e evs.Event) []evs.Event {
		if n == 1000 {
			cancel(why)
		}
		return []evs.Event{e}
	}
	results, err := newTestBench(h.start).runAll(ctx, []Scenario{s, s})
	if !errors.Is(err, why) || len(results) != 0 {
		t.Errorf("%d results, %v", len(results), err)
	}
}

func TestRunEndsWhereItHasNoLab(t *testing.T) {
	s := short()
	inLab := s
	inLab.Lab = true
	r := newTestBench(newHub(s.Hosts).start)
	noLab := errors.New("no lab today")
	r.newLab = func(context.Context, int, int) (*lab.Lab, error) { return nil, noLab }
	results, err := r.runAll(t.Context(), []Scenario{s, inLab, s})
	if !errors.Is(err, noLab) || len(results) != 1 || results[0].Wrong() != nil {
		t.Errorf("%d results, %v", len(results), err)
	}
}

// If machines do not find each other, a suite of a hundred runs would wait for each.
func TestFirstRunOnMachinesFails(t *testing.T) {
	s := short()
	s.Machines = s.Hosts
	r := newTestBench(func(string, hosts.Launcher, *Scenario, []string) (*hosts.Process, error) {
		return nil, errors.New("not today")
	})
	results, err := r.runAll(t.Context(), []Scenario{s, s, s})
	if len(results) != 1 || results[0].Wrong() == nil || err == nil {
		t.Errorf("%d results, %v", len(results), err)
	}
}

func TestRunShowsARow(t *testing.T) {
	s := short()
	var table bytes.Buffer
	b := newTestBench(newHub(s.Hosts).start)
	b.Table = &table
	_, err := b.runAll(t.Context(), []Scenario{s})
	if err != nil || !regexp.MustCompile(`(?m)^flood .* ok\n(  .*\n)*\nChecked in this run: `).Match(table.Bytes()) {
		t.Errorf("%v, table:\n%s", err, &table)
	}
}

// cancelingWriter keeps what is written, and ends a context at the first write.
type cancelingWriter struct {
	text   string
	cancel context.CancelFunc
}

func (w *cancelingWriter) Write(b []byte) (int, error) {
	w.text += string(b)
	w.cancel()
	return len(b), nil
}

func TestRunShowsItsProgress(t *testing.T) {
	testenv.NotShort(t)
	t.Parallel()
	s := short()
	s.Rate = 100
	s.Duration = time.Minute
	for _, live := range []bool{false, true} {
		ctx, cancel := context.WithCancel(t.Context())
		line := &cancelingWriter{cancel: cancel}
		b := newTestBench(newHub(s.Hosts).start)
		b.progress = newProgress(line, live)
		b.runAll(ctx, []Scenario{s})
		if !strings.Contains(line.text, "messages/s") || live != strings.HasSuffix(line.text, "\r\x1b[K") {
			t.Errorf("live %v: progress %q", live, line.text)
		}
	}
}

func TestFaultThatMissesTheSequencerFailsTheRun(t *testing.T) {
	s := short()
	s.Kill = killSequencer
	for _, sequencer := range []int{1, 2} {
		p, err := newHub(1).start("host 1", nil, &s, nil)
		testenv.Must(t, err)
		c := newCluster(&s, nil)
		c.add(1, false, p)
		testenv.Must(t, c.handleMessage(&message{from: c.workers[0], Progress: &worker.Mark{Sequencer: sequencer}}))
		finish := c.disturbHost(t.Context(), worker.Now())
		<-p.Ended()
		if err := finish(); (err == nil) != (sequencer == 1) {
			t.Errorf("sequencer %d: %v", sequencer, err)
		}
		c.stop()
	}
}

// A line that is longer than a terminal cannot be written over.
func TestProgressFitsATerminal(t *testing.T) {
	s := short()
	s.Name = "flood senders=1 clients=8 hosts=4 join=1000"
	var line bytes.Buffer
	newProgress(&line, true).show(&s, 1, 1e6)
	if text := strings.TrimPrefix(line.String(), "\r\x1b[K"); len(text) > 79 || !strings.HasPrefix(text, "flood senders=1 ") || !strings.HasSuffix(text, " MB/s") {
		t.Errorf("%d characters: %s", len(text), text)
	}
}

func TestProgressCutsNoNumber(t *testing.T) {
	s := mixedWith(t, "rate=500")
	for _, name := range []string{"latency 500/s", "latency 500/s stream of 12345 crash-notice=true"} {
		for rate := 1.; rate < 1e9; rate *= 10 {
			s.Name = name
			var line bytes.Buffer
			newProgress(&line, true).show(&s, 1, rate)
			shown, _, _ := strings.Cut(strings.TrimPrefix(line.String(), "\r\x1b[K"), " mix ")
			if !strings.HasPrefix(shown, "latency 500/s") || !strings.HasPrefix(name+" ", shown+" ") {
				t.Errorf("%q is shown as %q", name, shown)
			}
		}
	}
}

// A daemon counts no deliveries, and a program in C only those of its own groups.
func TestProgressShowsTheRateOfAHost(t *testing.T) {
	for via, want := range map[string]string{"daemon": " 1,000 messages/s", "libevs": " 8,000 messages/s"} {
		s := short()
		s.Via, s.Groups = via, 8
		var line bytes.Buffer
		c := newCluster(&s, newProgress(&line, true))
		program, daemon := &process{host: 1, rate: -1}, &process{host: 1, rate: -1, isDaemon: true}
		c.workers = []*process{program, daemon}
		for second := range 2 {
			c.show(program, &worker.Mark{At: int64(second+1) * 1e9, Delivered: uint64(second) * 1000})
			c.show(daemon, &worker.Mark{At: int64(second+1) * 1e9})
		}
		if text := line.String(); !strings.Contains(text, want) || strings.Contains(text, " 0 messages/s") {
			t.Errorf("via %s: %q, want%s", via, text, want)
		}
	}
}

// Those who live are compared as ever when one was killed.
func TestKilledHostIsMissedByNobody(t *testing.T) {
	testenv.NotShort(t)
	t.Parallel()
	for name, fine := range map[string]bool{"right": true, "a message of the dead lost": false} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := short()
			s.Kill, s.Rate, s.Duration = "sequencer", 500, minAfterKill
			h := newHub(s.Hosts)
			lost := 0
			h.wrong = func(host, _ int, e evs.Event) []evs.Event {
				if !fine && host == 2 && e.Sender == 1 && e.Number == 1 {
					lost++
					return nil
				}
				return []evs.Event{e}
			}
			r := runOnce(t, &s, h.start)
			if (r.Wrong() == nil) != fine || r.Error != "" || !fine && lost == 0 {
				t.Fatalf("%v, lost %d", r.Wrong(), lost)
			}
			if len(r.PerHost) != 2 || r.PerHost[0].Host != 2 || r.Kill != "sequencer" || r.CPUNsPerDelivery != 0 {
				t.Errorf("%+v", r)
			}
			if (r.GapMS > 0) != fine {
				t.Errorf("a gap of %g ms", r.GapMS)
			}
		})
	}
}

// Nothing may leave the loopback interface unless a lab is asked for.
func TestLoopbackIsAllThatIsUsed(t *testing.T) {
	for _, ip := range []int{4, 6} {
		for _, transport := range []string{"auto", "unicast"} {
			s := Default()
			s.IP, s.Transport = ip, transport
			if ip == 6 && !hasIPv6(t) {
				continue
			}
			all, err := assign(&s, &site{})
			if err != nil {
				t.Fatal(err)
			}
			seen := map[netip.AddrPort]bool{}
			for i, a := range all {
				if a.Host != i+1 || !a.Bind.Addr().IsLoopback() || a.Bind.Port() == 0 || seen[a.Bind] {
					t.Errorf("host %d is given %+v", i+1, a)
				}
				seen[a.Bind] = true
				if a.Interface != "" || a.Cluster != all[0].Cluster || a.Multicast != all[0].Multicast {
					t.Errorf("host %d is given %+v", i+1, a)
				}
				wantMulticast := ip == 4 && transport == "auto"
				if a.Multicast.IsValid() != wantMulticast || (len(a.Peers) == s.Hosts) == wantMulticast {
					t.Errorf("IPv%d, %s: host %d is given %+v", ip, transport, i+1, a)
				}
			}
			if m := all[0].Multicast; m.IsValid() && seen[m] {
				t.Errorf("the group's port is a host's, %v", m)
			}
		}
	}
}

func hasIPv6(t *testing.T) bool {
	c, err := net.ListenUDP("udp6", &net.UDPAddr{IP: net.IPv6loopback})
	if err != nil {
		testenv.Skip(t, "needs IPv6 on the loopback interface")
	}
	c.Close()
	return true
}

func TestClustersDoNotMeet(t *testing.T) {
	names, groups := map[string]bool{}, map[netip.Addr]bool{}
	for range 100 {
		s := Default()
		all, err := assign(&s, &site{})
		if err != nil {
			t.Fatal(err)
		}
		a := all[0]
		if names[a.Cluster] {
			t.Errorf("the name %s came twice", a.Cluster)
		}
		names[a.Cluster], groups[a.Multicast.Addr()] = true, true
		if !a.Multicast.Addr().IsMulticast() {
			t.Errorf("group %v", a.Multicast)
		}
	}
	if len(groups) < 90 { // of 65,000: more than ten alike are no chance
		t.Errorf("%d different groups of 100", len(groups))
	}
}

func TestLabAssignments(t *testing.T) {
	l := &lab.Lab{Hosts: []lab.Host{
		{IPv4: netip.MustParseAddr("10.77.0.1"), IPv6: netip.MustParseAddr("fd00:77::1")},
		{IPv4: netip.MustParseAddr("10.77.0.2"), IPv6: netip.MustParseAddr("fd00:77::2")},
	}}
	for _, c := range []struct {
		ip        int
		transport string
		bind      string // of host 2
		multicast bool
	}{
		{4, "auto", "10.77.0.2:7400", true},
		{6, "auto", "[fd00:77::2]:7400", true},
		{4, "unicast", "10.77.0.2:7400", false},
		{6, "unicast", "[fd00:77::2]:7400", false},
	} {
		s := Default()
		s.Hosts, s.Senders, s.IP, s.Transport, s.Lab = 2, 2, c.ip, c.transport, true
		all, err := assign(&s, &site{lab: l})
		if err != nil {
			t.Fatal(err)
		}
		a := all[1]
		if a.Bind.String() != c.bind || a.Multicast.IsValid() != c.multicast || (len(a.Peers) == 2) == c.multicast ||
			(a.Interface == lab.Interface) != c.multicast {
			t.Errorf("IPv%d, %s: %+v", c.ip, c.transport, a)
		}
	}
}

func TestMissingPeersAreLeftOut(t *testing.T) {
	t.Setenv("PATH", t.TempDir()) // no gcc, wherever corosync is
	base := Default()
	base.Lab = true
	plan, err := (&Request{Base: base, Engines: []string{"stampede", "corosync-udp", "raw", "corosync-knet"}, Repeat: 2}).Plan()
	if err != nil {
		t.Fatal(err)
	}
	var table bytes.Buffer
	possible, err := newBench(Options{Plan: plan, Table: &table}).build(t.Context(), plan.Runs)
	if err != nil {
		t.Fatal(err)
	}
	for _, s := range possible {
		if s.engine().peer {
			t.Errorf("%s is to be run", s.Engine)
		}
	}
	if len(possible) != 4 {
		t.Errorf("%d scenarios are left", len(possible))
	}
	lines := strings.Split(strings.TrimSpace(table.String()), "\n")
	if len(lines) != 2 || !strings.Contains(lines[0], "engine corosync-udp is left out: ") || !strings.Contains(lines[1], "Debian package") {
		t.Errorf("%s", &table)
	}
}

// Of a suite the programs in C are left out where they cannot be compiled, but
// whoever asks for them is told.
func TestMissingCompiler(t *testing.T) {
	t.Setenv("PATH", t.TempDir())
	plan := planOf(t, func(q *Request) { q.Suites = []string{"daemon"} })
	var table bytes.Buffer
	possible, err := newBench(Options{Plan: plan, Table: &table}).build(t.Context(), plan.Runs)
	if err != nil {
		t.Fatal(err)
	}
	for _, s := range possible {
		if vias.of(s.Via).inC() {
			t.Errorf("%s is to be run", s.Name)
		}
	}
	if n := len(plan.Runs) - len(possible); n != 4*2+2+2*2+2 {
		t.Errorf("%d runs are left out", n)
	}
	if said := table.String(); strings.Count(said, "\n") != 3 || !strings.Contains(said, "via libevs is left out: ") || !strings.Contains(said, "Debian packages gcc") {
		t.Errorf("%s", said)
	}
	plan = planOf(t, func(q *Request) { q.Base.Via = "libevs" })
	if _, err := newBench(Options{Plan: plan, Table: &table}).build(t.Context(), plan.Runs); err == nil || !strings.Contains(err.Error(), "via libevs: the compiler gcc is not installed") {
		t.Errorf("%v", err)
	}
}

// Raft and etcd have the same client, but only etcd needs another program.
func TestMissingEtcd(t *testing.T) {
	t.Setenv("PATH", t.TempDir())
	b := newTestBench(nil)
	b.programs[consensus] = "client"
	runs := []Scenario{Default(), Default()}
	runs[0].Engine, runs[1].Engine = "raft", "etcd"
	if possible, err := b.build(t.Context(), runs); err != nil || len(possible) != 1 || possible[0].Engine != "raft" {
		t.Errorf("%v, %v", possible, err)
	}
}

// If a peer fails, the run does not count as a failure of Stampede, but it has no figures.
func TestPeersAreKnown(t *testing.T) {
	for engine, peer := range map[string]bool{"stampede": false, "raw": false, "corosync-udp": true, "corosync-knet": true, "fake": false} {
		if r := (&Result{Engine: engine}); r.Peer() != peer {
			t.Errorf("%s: %v", engine, r.Peer())
		}
	}
}

// A host has a share of the cores from its first moment on, unless the user
// has said otherwise.
func TestHostsAreGivenTheirShare(t *testing.T) {
	testenv.NeedCommand(t, "sh")
	for _, c := range []struct{ said, want string }{{"", "1"}, {"7", "7"}} {
		t.Setenv("GOMAXPROCS", c.said)
		s := Default()
		s.Hosts = 1 << 20
		p, err := startWorker("host 1", nil, &s, []string{"sh", "-c", `echo \"$GOMAXPROCS\"`})
		if err != nil {
			t.Fatal(err)
		}
		var got string
		if err := p.Receive(&got); err != nil || got != c.want {
			t.Errorf("with GOMAXPROCS=%q: %q, %v", c.said, got, err)
		}
	}
}

// The first key is that of the user's file, also while that key changes.
func TestKeyFiles(t *testing.T) {
	paths, remove, err := newKeyFiles("")
	defer remove()
	if err != nil {
		t.Fatal(err)
	}
	var both []byte
	for _, path := range paths {
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		both = append(both, text...)
	}
	own := testenv.TempFile(t, "key", both)
	again, remove, err := newKeyFiles(own)
	defer remove()
	for i := range paths {
		was, _ := os.ReadFile(paths[i])
		if is, readErr := os.ReadFile(again[i]); err != nil || readErr != nil || bytes.Equal(was, is) != (i == 0) {
			t.Errorf("file %d: %v, %v, the same key: %t", i+1, err, readErr, bytes.Equal(was, is))
		}
	}
	if _, remove, err := newKeyFiles("none"); err == nil {
		t.Error("a file that does not exist was read")
	} else {
		remove()
	}
}
