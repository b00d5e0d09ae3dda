package evs_test

import (
	"cmp"
	"context"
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
	"stampede/internal/friend"
	"stampede/internal/testkit/bubble"
	"stampede/internal/testkit/rig"
	"stampede/internal/testkit/testenv"
)

func TestMain(m *testing.M) { os.Exit(testenv.RunWithBallast(m)) }

var testContext, must = bubble.Context, testenv.Must

// transport says how the processors of a test cluster reach each other.
type transport string

const (
	multicast transport = "multicast"
	unicast   transport = "unicast"
	unicast6  transport = "unicast6"
)

// inLab moves processors to hosts of their own, with raw sockets. It is nil
// unless the tests are to run there.
var inLab func(t testing.TB, cs []evs.Config)

// labSocket opens the socket for one of the configs of inLab. It returns nil for other configs.
var labSocket func(t testing.TB, c evs.Config) evs.Network

// quiet is the log of processors whose warnings do not matter to a test.
var quiet = slog.New(slog.DiscardHandler)

// configs of n processors that find each other over the loopback interface.
func configs(t testing.TB, n int, tr transport) []evs.Config {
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
		friend.Field(&cs[i]).InClear = true // so that tests can read and forge datagrams; see sealed
		if tr == multicast {
			cs[i].Bind = netip.AddrPortFrom(ports[i].Addr(), 0)
			cs[i].Multicast = netip.AddrPortFrom(netip.AddrFrom4([4]byte{239, 77, 1, 1}), ports[n].Port())
		} else {
			cs[i].Peers = ports[:n]
		}
	}
	if tr == multicast && inLab != nil {
		inLab(t, cs)
	}
	return cs
}

// withNetwork returns c for one start of a processor: on the network of the bubble or the lab, if the test is in one.
func withNetwork(t testing.TB, c evs.Config) evs.Config {
	switch {
	case c.Network != nil:
	case bubble.Inside(t):
		c.Network = bubble.Port(t, c.Bind)
	case inLab != nil:
		c.Network = labSocket(t, c)
	}
	return c
}

// failureTimeout returns the default in a bubble. In real time it returns long, so that no pause of a busy machine
// excludes a member.
func failureTimeout(t testing.TB, long time.Duration) time.Duration {
	if bubble.Inside(t) {
		return evs.DefaultFailureTimeout
	}
	return long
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
	p, err := evs.New(withNetwork(t, c))
	must(t, err)
	t.Cleanup(func() { p.Close() })
	h, err := p.Handle(o)
	must(t, err)
	must(t, h.Join(testContext(t), groups...))
	must(t, p.Start(testContext(t)))
	return p, h
}

// open opens a cluster and closes it with the test.
func open(t testing.TB, cs []evs.Config) []*evs.Processor {
	t.Helper()
	for i := range cs {
		cs[i].FailureTimeout = cmp.Or(cs[i].FailureTimeout, failureTimeout(t, 10*time.Second))
	}
	ps := make([]*evs.Processor, len(cs))
	errs := make([]error, len(cs))
	var wg sync.WaitGroup
	for i := range cs {
		c := withNetwork(t, cs[i])
		wg.Go(func() { ps[i], errs[i] = start(testContext(t), c) })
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

// newHandle opens one more handle with openAt, and joins groups.
func newHandle(t testing.TB, p *evs.Processor, groups ...evs.Group) *evs.Handle {
	t.Helper()
	h := openAt(t, p, evs.HandleOptions{})
	must(t, h.Join(testContext(t), groups...))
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
		must(t, h.McastJoined(testContext(t), evs.Safe, []byte{byte(i)}))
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

// await waits for a line that contains a text.
func (l *logLines) await(t testing.TB, text string) {
	t.Helper()
	awaitText(t, text, func() string { return strings.Join(l.with(""), "\n") })
}

func awaitAdvice(t testing.TB, p *evs.Processor, text string) {
	t.Helper()
	awaitText(t, text, func() string { return p.Stats().Advice })
}

// awaitText waits until the result of get contains a text.
func awaitText(t testing.TB, text string, get func() string) {
	t.Helper()
	rig.Await(t, "there is the text "+text, func() error {
		if got := get(); !strings.Contains(got, text) {
			return fmt.Errorf("got %s", got)
		}
		return nil
	})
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

// inBubble runs a test in simulated time. Under EVS_TEST_SOCKETS it runs the test in real time, on real sockets.
func inBubble(t *testing.T, test func(*testing.T)) {
	if inLab != nil {
		testenv.Real(t)
		test(t)
	} else {
		bubble.Run(t, test)
	}
}

// withBothHandlesInBubble runs both subtests of withBothHandles with inBubble.
func withBothHandlesInBubble(t *testing.T, test func(*testing.T)) {
	withBothHandles(t, func(t *testing.T) { inBubble(t, test) })
}

// withBothHandles runs the subtests "embedded" and "daemon". In the second one, openAt connects to a daemon.
// EVS_TEST_SOCKETS leaves that one out, because the way to a daemon does not depend on the processor's sockets.
func withBothHandles(t *testing.T, test func(*testing.T)) {
	t.Run("embedded", test)
	if inLab == nil {
		t.Run("daemon", test)
	}
}

func throughDaemon(t testing.TB) bool { return slices.Contains(strings.Split(t.Name(), "/"), "daemon") }

// openAt opens a handle of the kind that is tested.
func openAt(t testing.TB, p *evs.Processor, o evs.HandleOptions) *evs.Handle {
	t.Helper()
	if throughDaemon(t) {
		return dialDaemon(t, p, o)
	}
	h, err := p.Handle(o)
	must(t, err)
	return h
}

// hasOwnNetwork skips a test that chooses its own network under EVS_TEST_SOCKETS, which would only repeat it.
func hasOwnNetwork(t *testing.T) {
	if inLab != nil {
		t.Skip("runs without EVS_TEST_SOCKETS")
	}
}
