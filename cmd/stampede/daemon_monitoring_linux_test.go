package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"stampede/evs"
	"stampede/evs/replica"
	"stampede/internal/daemon"
	"stampede/internal/testkit/rig"
	"stampede/internal/testkit/testenv"
)

const monitoring = "../../examples/prometheus/"

func TestAlerts(t *testing.T) {
	testenv.NotShort(t)
	t.Parallel()
	testenv.NeedCommand(t, "promtool")
	for _, arg := range []string{"check config prometheus.yml", "test rules alerts_test.yml"} {
		cmd := exec.CommandContext(t.Context(), "promtool", strings.Fields(arg)...)
		cmd.Dir = monitoring
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Errorf("promtool %s: %v\n%s", arg, err, out)
		}
	}
}

// get returns the answer to an HTTP request, and its text.
func get(t *testing.T, url string) (*http.Response, string) {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, url, nil)
	if err != nil {
		t.Fatal(err)
	}
	a, err := http.DefaultClient.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer a.Body.Close()
	text, err := io.ReadAll(a.Body)
	if err != nil {
		t.Fatal(err)
	}
	return a, string(text)
}

// monitored runs the two daemons of a cluster that serve HTTP, with a program that sends and
// receives. It returns the addresses and sockets.
func monitored(t *testing.T) (addresses, sockets []string) {
	own, cluster := loopbackPeers(t, 2), fmt.Sprintf("test-%016x", rand.Uint64())
	for id := 1; id <= 2; id++ {
		socket := filepath.Join(t.TempDir(), "s")
		p := rig.Spawn(t, program(t, append([]string{"daemon", "--id", strconv.Itoa(id), "--cluster", cluster, "--expect", "1,2",
			"--start-together", "--detect", "10s", "--daemon-socket", socket, "--daemon-http", "127.0.0.1:0"}, own(id)...)...))
		addresses, sockets = append(addresses, p.Await(t, `serving HTTP" address=(\S+)\s`)), append(sockets, socket)
	}
	h, err := evs.Dial(t.Context(), sockets[0], evs.HandleOptions{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { h.Close() })
	if err := h.Join(t.Context(), evs.GroupNamed("news")); err != nil {
		t.Fatal(err)
	}
	for range 10 {
		if _, err := h.McastConfirmed(t.Context(), evs.Agreed, h.Groups(), []byte("hello")); err != nil {
			t.Fatal(err)
		}
	}
	return addresses, sockets
}

// What the daemon says by HTTP is what the verb status prints.
func TestStatusByHTTP(t *testing.T) {
	addresses, sockets := monitored(t)
	for i, address := range addresses {
		(&running{socket: sockets[i]}).prints(t, "wait", "--members", "2")
		if a, text := get(t, "http://"+address+"/readyz"); a.StatusCode != http.StatusOK {
			t.Errorf("%s: %s", a.Status, text)
		}
		rig.Await(t, "both agree", func() error { // the sequencer may change between the two
			_, text := get(t, "http://"+address+"/status")
			var byHTTP, printed daemon.Status
			decode(t, text, &byHTTP)
			decode(t, run(t, "status", "--json", "--socket", sockets[i]).stdout, &printed)
			for _, s := range []*daemon.Status{&byHTTP, &printed} {
				s.Now = s.Started
				s.Others = nil // measured again and again
			}
			a, _ := json.Marshal(byHTTP)
			b, _ := json.Marshal(printed)
			if string(a) == string(b) && printed.Quorum.Quorate && byHTTP.Self.ID == evs.ProcessorID(i+1) {
				return nil
			}
			return fmt.Errorf("by HTTP %s\nprinted %s", a, b)
		})
	}
	// A connection with a long request is closed, and the answer may be lost with it.
	if a, err := http.Get("http://" + addresses[0] + "/status?" + strings.Repeat("x", 20<<10)); err == nil {
		if a.Body.Close(); a.StatusCode != http.StatusRequestHeaderFieldsTooLarge {
			t.Errorf("a long request: %s", a.Status)
		}
	}
}

// monitoredService runs a replicated service at two daemons, with a caller, and serves its metrics at an address.
func monitoredService(t *testing.T, sockets []string) string {
	var replicas []*replica.Replica
	for _, socket := range sockets {
		replicas = append(replicas, (&running{socket: socket}).openReplica(t, t.TempDir(), 1, 2))
	}
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { replica.WriteMetrics(w, replicas...) }))
	t.Cleanup(s.Close)
	go func() {
		for t.Context().Err() == nil {
			replicas[0].Do(t.Context(), nil)
			time.Sleep(50 * time.Millisecond)
		}
	}()
	return s.Listener.Addr().String()
}

// Prometheus itself accepts samples that do not fit the type of their family. Its Python library refuses such a page.
func TestStrictParserReadsTheMetrics(t *testing.T) {
	testenv.NotShort(t)
	t.Parallel()
	const python = "/usr/bin/python3" // the one that has the distribution's packages
	if exec.Command(python, "-c", "import prometheus_client").Run() != nil {
		testenv.Skip(t, "needs the package python3-prometheus-client")
	}
	addresses, sockets := monitored(t)
	h, err := evs.Dial(t.Context(), sockets[0], evs.HandleOptions{Name: "a\"\\\r\x1b[0m\u0085\n"})
	testenv.Must(t, err)
	defer h.Close()
	const script = `
import sys, urllib.request as web
from prometheus_client.openmetrics.parser import text_string_to_metric_families as parse
request = web.Request(sys.argv[1], headers={"Accept": "application/openmetrics-text"})
page = web.build_opener(web.ProxyHandler({})).open(request).read().decode()
assert page.replace("\n", "").isprintable(), repr(page)
for family in parse(page):
    print(family.name, family.type)
`
	families := testenv.Output(t, exec.CommandContext(t.Context(), python, "-c", script, "http://"+addresses[0]+"/metrics"))
	for _, want := range []string{"stampede_queue_delay_seconds gauge", "stampede_loop_delay_seconds summary"} {
		if !strings.Contains(families, want) {
			t.Errorf("no %s in\n%s", want, families)
		}
	}
}

// Prometheus, with the example of its settings, reads the daemons, and has an answer to each
// query of the dashboard.
func TestDashboard(t *testing.T) {
	testenv.NotShort(t)
	t.Parallel()
	testenv.NeedCommand(t, "prometheus")
	addresses, sockets := monitored(t)
	service := monitoredService(t, sockets)
	dir, alerts := t.TempDir(), 0
	for _, name := range []string{"prometheus.yml", "alerts.yml"} {
		text, err := os.ReadFile(monitoring + name)
		if err == nil {
			alerts += strings.Count(string(text), "- alert: ")
			s := strings.NewReplacer("15s", "200ms", `"127.0.0.1:9750"`, `"`+strings.Join(addresses, `", "`)+`"`, "127.0.0.1:9751", service).Replace(string(text))
			err = os.WriteFile(filepath.Join(dir, name), []byte(s), 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	cmd := exec.CommandContext(t.Context(), "prometheus", "--config.file", filepath.Join(dir, "prometheus.yml"),
		"--storage.tsdb.path", filepath.Join(dir, "data"), "--web.listen-address", "127.0.0.1:0")
	base := "http://" + rig.Spawn(t, cmd).Await(t, `Listening on" address=(\S+)\s`)

	for _, query := range dashboardQueries(t) {
		query = strings.NewReplacer("$__rate_interval", "5s", "$instance", ".*", "$service", ".*").Replace(query)
		rig.Await(t, query+" has a value", func() error {
			_, text := get(t, base+"/api/v1/query?query="+url.QueryEscape(query))
			if strings.Contains(text, `"value":[`) && !strings.Contains(text, `"NaN"`) {
				return nil
			}
			if strings.Contains(text, `"error"`) {
				t.Fatalf("%s: %s", query, text)
			}
			return errors.New(text)
		})
	}
	rig.Await(t, "each rule has been evaluated", func() error {
		_, text := get(t, base+"/api/v1/rules")
		if strings.Count(text, `"health":"ok"`) == alerts {
			return nil
		}
		if strings.Contains(text, `"health":"err"`) {
			t.Fatalf("alerts: %s", text)
		}
		return errors.New(text)
	})
}

func dashboardQueries(t *testing.T) (all []string) {
	t.Helper()
	text, err := os.ReadFile(monitoring + "dashboard.json")
	if err != nil {
		t.Fatal(err)
	}
	var dashboard struct {
		Panels []struct{ Targets []struct{ Expr string } }
	}
	if err := json.Unmarshal(text, &dashboard); err != nil {
		t.Fatal(err)
	}
	for _, p := range dashboard.Panels {
		for _, target := range p.Targets {
			all = append(all, target.Expr)
		}
	}
	if len(all) < len(dashboard.Panels) || len(all) == 0 {
		t.Errorf("%d panels, %d queries", len(dashboard.Panels), len(all))
	}
	return all
}
