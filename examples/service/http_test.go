package service

import (
	"errors"
	"io"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"stampede/evs"
	"stampede/evs/admin"
	"stampede/evs/evstest"
	"stampede/evs/replica"
	"stampede/internal/testkit/testenv"
)

type nothing struct{}

func (nothing) Apply([]byte) []byte      { return nil }
func (nothing) Snapshot(io.Writer) error { return nil }
func (nothing) Restore(io.Reader) error  { return nil }

// A load balancer hears whether a replica answers, and why not.
func TestReady(t *testing.T) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		open := func(id evs.ProcessorID) *replica.Replica {
			r, err := replica.Open(t.Context(), c.Handle(id), nothing{}, replica.Options{Name: "x", InMemory: true, Voters: []evs.ProcessorID{1, 2}})
			if err != nil {
				t.Fatal(err)
			}
			return r
		}
		r := open(1)
		defer r.Close()
		get := func(path string, status int, text string) {
			t.Helper()
			a := httptest.NewRecorder()
			monitor(r).ServeHTTP(a, httptest.NewRequest("GET", path, nil))
			if a.Code != status || !strings.Contains(a.Body.String(), text) {
				t.Errorf("%s: %d, %s", path, a.Code, a.Body)
			}
		}
		time.Sleep(time.Second)
		get("/readyz", 503, "no majority of the 2 voters: 2 ")
		defer open(2).Close()
		if _, err := r.Do(t.Context(), nil); err != nil {
			t.Fatal(err)
		}
		get("/readyz", 200, "ok")
		get("/metrics", 200, "stampede_replica_ready{")
	})
}

// One page has the metrics of the embedded processor and of the replica, whatever format Prometheus prefers.
func TestMetricsOfProcessorAndReplica(t *testing.T) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		p, err := evs.New(c.Config(1))
		testenv.Must(t, err)
		defer p.Close()
		testenv.Must(t, p.Start(t.Context()))
		h, err := p.Handle(evs.HandleOptions{})
		testenv.Must(t, err)
		r, err := replica.Open(t.Context(), h, nothing{}, replica.Options{Name: "x", InMemory: true, Voters: []evs.ProcessorID{1}})
		testenv.Must(t, err)
		defer r.Close()
		request, a := httptest.NewRequest("GET", "/metrics", nil), httptest.NewRecorder()
		request.Header.Set("Accept", "application/openmetrics-text")
		monitor(r, admin.Metrics(p)).ServeHTTP(a, request)
		page := a.Body.String()
		if !strings.Contains(page, "\nstampede_members 1\n") || !strings.Contains(page, "\nstampede_replica_ready{") || strings.Contains(page, "# EOF") {
			t.Error(page)
		}
	})
}

// Wrong flags are told apart from failures after which a program can be started again.
func TestWrongFlags(t *testing.T) {
	s := Service{processor: evs.Config{ID: 1, FailureTimeout: time.Millisecond}, options: replica.Options{InMemory: true}}
	if err := s.Run(nothing{}, nil); !errors.Is(err, errFlags) || !strings.Contains(err.Error(), "FailureTimeout") {
		t.Error(err)
	}
}
