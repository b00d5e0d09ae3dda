package evs_test

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net/netip"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"stampede/evs"
	"stampede/internal/proof/testenv"
)

func TestMain(m *testing.M) { os.Exit(testenv.RunWithBallast(m)) }

var testContext, must = testenv.Context, testenv.Must

// transport says how the processors of a test cluster reach each other.
type transport string

const (
	multicast transport = "multicast"
	unicast   transport = "unicast"
	unicast6  transport = "unicast6"
)

// inLab returns the configs of n processors on hosts of their own, with raw sockets. It is nil
// unless the tests are to run there.
var inLab func(t testing.TB, n int) []evs.Config

// listen opens the sockets of a processor, also in the lab.
var listen = evs.Listen

// quiet is the log of processors whose warnings do not matter to a test.
var quiet = slog.New(slog.DiscardHandler)

// configs of n processors that find each other over the loopback interface.
func configs(t testing.TB, n int, tr transport) []evs.Config {
	if tr == multicast && inLab != nil {
		return inLab(t, n)
	}
	cs := make([]evs.Config, n)
	var start []evs.ProcessorID
	for i := range cs {
		start = append(start, evs.ProcessorID(i+1))
	}
	host := "127.0.0.1"
	if tr == unicast6 {
		host = "::1"
	}
	ports := testenv.FreePorts(t, host, n+1)
	cluster := fmt.Sprintf("test-%d-%d", os.Getpid(), rand.Uint64())
	for i := range cs {
		cs[i] = evs.Config{Cluster: cluster, ID: evs.ProcessorID(i + 1), Expect: evs.Expected{IDs: start}, StartTogether: true, Bind: ports[i], Logger: quiet}
		if tr == multicast {
			cs[i].Bind = netip.AddrPortFrom(ports[i].Addr(), 0)
			cs[i].Multicast = netip.AddrPortFrom(netip.AddrFrom4([4]byte{239, 77, 1, 1}), ports[n].Port())
		} else {
			cs[i].Peers = ports[:n]
		}
	}
	return cs
}

// start returns a processor in its first configuration.
func start(ctx context.Context, c evs.Config) (*evs.Processor, error) {
	p, err := evs.New(c)
	if err != nil {
		return nil, err
	}
	return p, p.Start(ctx)
}

// startHandle returns a processor with a handle that misses nothing.
func startHandle(t testing.TB, c evs.Config, groups ...evs.Group) (*evs.Processor, *evs.Handle) {
	t.Helper()
	return startWith(t, c, evs.HandleOptions{}, groups...)
}

func startWith(t testing.TB, c evs.Config, o evs.HandleOptions, groups ...evs.Group) (*evs.Processor, *evs.Handle) {
	t.Helper()
	p, err := evs.New(c)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { p.Close() })
	h, err := p.Handle(o)
	if err == nil {
		err = h.Join(testContext(t), groups...)
	}
	if err == nil {
		err = p.Start(testContext(t))
	}
	if err != nil {
		t.Fatal(err)
	}
	return p, h
}

// open opens a cluster and closes it with the test. On a busy machine no processor is taken
// for failed.
func open(t testing.TB, cs []evs.Config) []*evs.Processor {
	t.Helper()
	for i := range cs {
		cs[i].FailureTimeout = cmp.Or(cs[i].FailureTimeout, 10*time.Second)
	}
	ps := make([]*evs.Processor, len(cs))
	errs := make([]error, len(cs))
	var wg sync.WaitGroup
	for i := range cs {
		wg.Go(func() { ps[i], errs[i] = start(testContext(t), cs[i]) })
	}
	wg.Wait()
	for i, err := range errs {
		if err != nil {
			t.Errorf("processor %d: %v", i+1, err)
			continue
		}
		t.Cleanup(func() { ps[i].Close() })
	}
	if t.Failed() {
		t.FailNow()
	}
	return ps
}

var testGroup = evs.Group{'t', 'e', 's', 't'}

// handles opens a handle at each processor and joins the test group.
func handles(t testing.TB, ps []*evs.Processor) []*evs.Handle {
	t.Helper()
	hs := make([]*evs.Handle, len(ps))
	for i, p := range ps {
		hs[i] = newHandle(t, p, testGroup)
	}
	return hs
}

// cluster is n processors with a handle each.
func cluster(t testing.TB, n int, tr transport) ([]*evs.Processor, []*evs.Handle) {
	ps := open(t, configs(t, n, tr))
	return ps, handles(t, ps)
}

// newHandle opens one handle more, in the home that is tested.
func newHandle(t testing.TB, p *evs.Processor, groups ...evs.Group) *evs.Handle {
	t.Helper()
	h := openAt(t, p, evs.HandleOptions{})
	if err := h.Join(testContext(t), groups...); err != nil {
		t.Fatal(err)
	}
	return h
}

func memberIDs(members []evs.Member) (ids []evs.ProcessorID) {
	for _, m := range members {
		ids = append(ids, m.ID)
	}
	return ids
}

// received is what a test remembers of a Deliver event.
type received struct {
	sender    evs.ProcessorID
	number    uint64
	guarantee evs.Guarantee
	payload   string
}

// collect receives n messages.
func collect(t testing.TB, h *evs.Handle, n int) []received {
	t.Helper()
	var got []received
	ctx, buf := testContext(t), make([]evs.Event, 128)
	for len(got) < n {
		k, err := h.Receive(ctx, buf[:min(len(buf), n-len(got))])
		if err != nil {
			t.Fatalf("after %d of %d messages: %v", len(got), n, err)
		}
		for _, e := range buf[:k] {
			if e.Kind == evs.Deliver {
				got = append(got, received{e.Sender, e.Number, e.Guarantee, string(e.Payload)})
			}
		}
	}
	return got
}

// untilAccepted repeats send while it returns ErrWouldBlock. On a busy machine, the goroutine that receives the
// handle's events may not run for a while.
func untilAccepted(send func() error) error {
	for {
		if err := send(); err != evs.ErrWouldBlock {
			return err
		}
	}
}

// exchangeAlone sends to oneself.
func exchangeAlone(t *testing.T, h *evs.Handle) {
	t.Helper()
	for i := range 100 {
		if err := h.McastJoined(testContext(t), evs.Safe, []byte{byte(i)}); err != nil {
			t.Fatal(err)
		}
	}
	for i, m := range collect(t, h, 100) {
		if m.payload != string([]byte{byte(i)}) {
			t.Fatalf("message %d is %q", i, m.payload)
		}
	}
}

// logLines keeps what processors log.
type logLines struct {
	slog.Handler
	mu    sync.Mutex
	lines []string
}

func (l *logLines) Enabled(context.Context, slog.Level) bool { return true }

func (l *logLines) Handle(_ context.Context, r slog.Record) error {
	line := fmt.Sprint(r.Level, " ", r.Message)
	r.Attrs(func(a slog.Attr) bool {
		line += fmt.Sprint(" ", a)
		return true
	})
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lines = append(l.lines, line)
	return nil
}

// with returns the lines that contain a text.
func (l *logLines) with(text string) []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(l.lines), func(line string) bool { return !strings.Contains(line, text) })
}

// mustFail checks that err has all the words.
func mustFail(t testing.TB, err error, words ...string) {
	t.Helper()
	for _, w := range words {
		if err == nil || !strings.Contains(err.Error(), w) {
			t.Fatalf("error %v, want one with %q", err, w)
		}
	}
}

// home is where the handles of the tests live.
var home = flag.String("home", "embedded", "where the tests' handles live: embedded, or daemon")

// dialHome opens a handle at a processor by way of a daemon.
var dialHome func(t testing.TB, p *evs.Processor, o evs.HandleOptions) (*evs.Handle, error)

func openAt(t testing.TB, p *evs.Processor, o evs.HandleOptions) *evs.Handle {
	t.Helper()
	open := p.Handle
	if *home == "daemon" {
		open = func(o evs.HandleOptions) (*evs.Handle, error) { return dialHome(t, p, o) }
	}
	h, err := open(o)
	if err != nil {
		t.Fatal(err)
	}
	return h
}

// needLinkChecks skips a test under EVS_TEST_SOCKETS, which turns off the periodic check of links. Tests of links choose their own
// networks and sockets, so that variable would not vary them.
func needLinkChecks(t *testing.T) {
	if inLab != nil {
		t.Skip("runs without EVS_TEST_SOCKETS")
	}
}

// usesNoSockets skips a test on a network in memory under EVS_TEST_SOCKETS, which would only repeat it.
func usesNoSockets(t *testing.T) {
	if inLab != nil {
		t.Skip("runs without EVS_TEST_SOCKETS")
	}
}
