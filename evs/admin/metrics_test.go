package admin_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"stampede/evs"
	"stampede/evs/admin"
	"stampede/evs/evstest"
	"stampede/internal/testkit/testenv"
)

const alertsFile = "../../examples/prometheus/alerts.yml"

func scrape(h http.Handler) (status int, page string) {
	a := httptest.NewRecorder()
	h.ServeHTTP(a, httptest.NewRequest("GET", "/metrics", nil))
	return a.Code, a.Body.String()
}

// embed starts a processor that expects so many members, and returns it with its page of metrics.
func embed(t *testing.T, c *evstest.Cluster, id evs.ProcessorID, expect int) (*evs.Processor, http.Handler) {
	config := c.Config(id)
	config.Expect.Count = expect
	config.FailureTimeout = 10 * time.Second
	config.Limits.HistoryBytes = 8 << 20
	p, err := evs.New(config)
	testenv.Must(t, err)
	t.Cleanup(func() { p.Close() })
	metrics := admin.Metrics(p)
	testenv.Must(t, p.Start(t.Context()))
	return p, metrics
}

func TestMetricsHaveWhatTheAlertsNeedAndNothingOfClients(t *testing.T) {
	alerts, err := os.ReadFile(alertsFile)
	testenv.Must(t, err)
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		p, metrics := embed(t, c, 1, 1)
		_, page := scrape(metrics)
		for _, name := range regexp.MustCompile(`stampede_\w+`).FindAllString(string(alerts), -1) {
			isOfProcessor := !strings.HasPrefix(name, "stampede_replica_") && name != "stampede_disconnected_clients_total"
			if isOfProcessor && !strings.Contains(page, "# TYPE "+name+" ") {
				t.Errorf("the page lacks %s", name)
			}
		}
		if found := regexp.MustCompile(`stampede_\w*(client|delivered_events|message_bytes)\w*`).FindString(page); found != "" {
			t.Errorf("the page has %s, which only a daemon counts", found)
		}
		p.Close()
		time.Sleep(time.Second)
		if status, page := scrape(metrics); status != http.StatusServiceUnavailable {
			t.Errorf("after Close: %d, %s", status, page)
		}
	})
}

// Processor 1 floods a stopped reader at 2, while 3 goes on sending, and a fourth one is missing. promtool evaluates the
// alerts over the pages of three simulated minutes.
func TestAlertsFireForEmbeddedProcessors(t *testing.T) {
	testenv.NotShort(t)
	testenv.NeedCommand(t, "promtool")
	const scrapes = 13
	values := map[string][]string{} // values of each series, whose name includes the label instance
	var readersPage string
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		var pages []http.Handler
		var handles []*evs.Handle
		for id := evs.ProcessorID(1); id <= 3; id++ {
			p, metrics := embed(t, c, id, 4)
			h, err := p.Handle(evs.HandleOptions{Name: "a\"} 1\n\\\xff\r\x1b\u0085\u2028", WhenFull: evs.OverflowBlock})
			testenv.Must(t, err)
			pages, handles = append(pages, metrics), append(handles, h)
		}
		time.Sleep(10 * time.Second)
		feed := []evs.Group{evs.GroupNamed("feed")}
		testenv.Must(t, handles[1].Join(t.Context(), feed...))
		go func() {
			for message := make([]byte, 20_000); handles[0].McastGroups(t.Context(), evs.Agreed, feed, message) == nil; {
			}
		}()
		for n := range scrapes {
			testenv.Must(t, handles[2].McastGroups(t.Context(), evs.Agreed, []evs.Group{evs.GroupNamed("other")}, nil))
			time.Sleep(15 * time.Second)
			for i, metrics := range pages {
				_, page := scrape(metrics)
				addSamples(values, page, i+1, n)
			}
		}
		_, readersPage = scrape(pages[1])
	})

	check := exec.CommandContext(t.Context(), "promtool", "check", "metrics")
	check.Stdin = strings.NewReader(readersPage)
	testenv.Output(t, check)
	if want := `name="a\"} 1\n\\?????"`; !strings.Contains(readersPage, want) {
		t.Errorf("no %s in\n%s", want, readersPage)
	}
	wantAlerts(t, values, (scrapes-1)*15*time.Second,
		`{alertname="StampedeMembersMissing", instance="1"}`,
		`{alertname="StampedeMembersMissing", instance="2"}`,
		`{alertname="StampedeMembersMissing", instance="3"}`,
		`{alertname="StampedeSenderWaits", instance="1", member="2"}`,
		`{alertname="StampedeSlowMember", member="2"}`)
}

// addSamples adds the page of an instance to values, as the scrape with the index n.
func addSamples(values map[string][]string, page string, instance, n int) {
	for _, m := range regexp.MustCompile(`(?m)^(\w+)(?:\{(.*)\})? (\S+)$`).FindAllStringSubmatch(page, -1) {
		series := fmt.Sprintf(`%s{instance="%d", %s}`, m[1], instance, m[2])
		for len(values[series]) < n {
			values[series] = append(values[series], "_")
		}
		values[series] = append(values[series], m[3])
	}
}

// wantAlerts checks that exactly these alerts fire at a time, given the values of series at intervals of 15 s.
func wantAlerts(t *testing.T, values map[string][]string, at time.Duration, alerts ...string) {
	type object = map[string]any
	var input, want []object
	for series, list := range values {
		input = append(input, object{"series": series, "values": strings.Join(list, " ")})
	}
	for _, labels := range alerts {
		want = append(want, object{"labels": labels, "value": 1})
	}
	rules, err := filepath.Abs(alertsFile)
	testenv.Must(t, err)
	const firing = `count by (alertname, instance, member) (ALERTS{alertstate="firing"})`
	text, err := json.Marshal(object{"rule_files": []string{rules}, "evaluation_interval": "15s", "tests": []object{{
		"interval": "15s", "input_series": input,
		"promql_expr_test": []object{{"expr": firing, "eval_time": at.String(), "exp_samples": want}},
	}}})
	testenv.Must(t, err)
	file := filepath.Join(t.TempDir(), "test.yml")
	testenv.Must(t, os.WriteFile(file, text, 0o600))
	testenv.Output(t, exec.CommandContext(t.Context(), "promtool", "test", "rules", file))
}
