package daemon

import (
	"context"
	"encoding/json"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"
	"time"

	"stampede/evs"
	"stampede/internal/testkit/bubble"
	"stampede/internal/testkit/testenv"
)

// get asks the server by HTTP.
func (s *Server) get(t *testing.T, path string, header ...string) *httptest.ResponseRecorder {
	t.Helper()
	r := httptest.NewRequest(http.MethodGet, path, nil)
	for i := 0; i < len(header); i += 2 {
		r.Header.Set(header[i], header[i+1])
	}
	w := httptest.NewRecorder()
	s.httpHandler().ServeHTTP(w, r)
	return w
}

func TestHTTPStatusIsThatOfTheQuery(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		r := newRig(t, ServerOptions{Version: "<1.2>"})
		eventually(t, "the sequencer in Stats", func() bool { return r.p.Stats().Sequencer != 0 })
		var byHTTP, queried Status
		answer, err := r.s.query("status")
		must(t, err)
		must(t, json.Unmarshal(answer, &queried))
		must(t, json.Unmarshal(r.s.get(t, "/status").Body.Bytes(), &byHTTP))
		byHTTP.Now = queried.Now
		a, _ := json.Marshal(byHTTP)
		if b, _ := json.Marshal(queried); string(a) != string(b) || byHTTP.PID == 0 {
			t.Errorf("by HTTP  %s\nby query %s", a, b)
		}
	})
}

// A daemon that waits for others is healthy, and not ready. One whose loop hangs is unhealthy.
func TestHealth(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		p, err := evs.New(testConfig(t))
		must(t, err)
		defer p.Close()
		s := NewServer(p, ServerOptions{})
		defer s.Close()
		want := func(path string, status int) {
			t.Helper()
			if a := s.get(t, path); a.Code != status {
				t.Errorf("%s: %d %s", path, a.Code, a.Body)
			}
		}
		want("/healthz", 200)
		want("/servingz", 503)
		want("/majorityz", 503)
		want("/readyz", 503)
		must(t, p.Start(testContext(t)))
		want("/servingz", 200)
		want("/majorityz", 200)
		want("/readyz", 200)
		old := time.Now().Add(-time.Minute)
		s.lastTurn.Store(&old)
		want("/healthz", 503)
		want("/", 404)
		s.stopAccepting()
		want("/majorityz", 503)
		want("/servingz", 503)
		want("/readyz", 503)
	})
}

// Programs can use a daemon although an expected processor is missing, unless all must start together.
func TestServingWithoutAll(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		for _, together := range []bool{false, true} {
			c := testConfig(t)
			c.Multicast = netip.MustParseAddrPort("239.255.77.9:5500")
			c.Expect, c.StartTogether = evs.Expected{Count: 2, IDs: []evs.ProcessorID{1, 2}}, together
			p, err := evs.New(c)
			must(t, err)
			s := NewServer(p, ServerOptions{})
			ctx, cancel := context.WithCancel(testContext(t))
			started := make(chan error, 1)
			go func() { started <- p.Start(ctx) }()
			if !together {
				must(t, <-started)
			}
			serving, ready := s.get(t, "/servingz"), s.get(t, "/readyz")
			if (serving.Code == 200) == together || ready.Code != 503 || !strings.Contains(ready.Body.String(), "missing 2") {
				t.Errorf("together %v: serving %d %s, ready %d %s", together, serving.Code, serving.Body, ready.Code, ready.Body)
			}
			if a := s.get(t, "/majorityz"); a.Code != 503 || !strings.Contains(a.Body.String(), "missing 2") {
				t.Errorf("together %v: half is taken for a majority: %d %s", together, a.Code, a.Body)
			}
			cancel()
			s.Close()
			p.Close()
		}
	})
}

// Each metric has a value from a counter that exists, and a help text in front.
func TestMetrics(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		r := newRig(t, ServerOptions{Version: "a\"b\\c\nd"})
		h := r.dial(evs.HandleOptions{})
		send(t, h, 3)
		receive(t, h, 3)
		eventually(t, "the count of the messages", func() bool { return r.s.counters.Messages.Load() == 3 }) // the daemon counts a message after sending it
		known := ProcessorCounters(r.p.Metrics())
		for name := range r.s.counters.byName() {
			known["server_"+name] = 0
		}
		known["invalid"] = 0
		for _, n := range numbers {
			if _, ok := known[n.counter]; !ok {
				t.Errorf("%s: there is no counter %s", n.name, n.counter)
			}
		}
		for accept, end := range map[string]string{"": "\n", "application/openmetrics-text": "\n# EOF\n"} {
			a := r.s.get(t, "/metrics", "Accept", accept)
			text := a.Body.String()
			if kind := a.Header().Get("Content-Type"); !strings.HasPrefix(kind, accept) || !strings.HasSuffix(text, end) {
				t.Errorf("%q: %s ends in %q", accept, kind, text[len(text)-10:])
			}
			for _, part := range []string{"\nstampede_sent_messages_total 3\n", "\nstampede_members 1\n", "\nstampede_clients 1\n", `version="a\"b\\c\nd"`, "\nprocess_resident_memory_bytes "} {
				if !strings.Contains(text, part) {
					t.Errorf("no %q in\n%s", part, text)
				}
			}
		}
	})
}

func TestHTTPAddressInUse(t *testing.T) {
	testenv.Real(t)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	defer l.Close()
	err = Run(testContext(t), Options{Config: evs.Config{ID: 1, Cluster: t.Name()}, Socket: t.TempDir() + "/s", UID: -1, GID: -1,
		HTTP: netip.MustParseAddrPort(l.Addr().String())})
	if err == nil || !strings.Contains(err.Error(), "daemon: http: ") || !strings.Contains(err.Error(), "another program uses this port") {
		t.Error(err)
	}
}
