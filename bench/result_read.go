package bench

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
)

// Limits of a file with results.
const (
	maxResultBytes = 256 << 20
	maxResults     = 100_000
)

var errNoResults = errors.New("it is not the --json of stampede bench")

// parseResults reads what WriteJSON of any release has written, without the figures of single hosts.
func parseResults(text []byte) (results []Result, err error) {
	d := json.NewDecoder(bytes.NewReader(text))
	if first, _ := d.Token(); first != json.Delim('[') {
		return nil, errNoResults
	}
	for d.More() {
		var r struct {
			Result
			PerHost  json.RawMessage `json:"per_host"`
			Repeated json.RawMessage `json:"repeated"`
		}
		if d.Decode(&r) != nil || r.Engine == "" || r.Hosts < 1 {
			return nil, errNoResults
		}
		if results = append(results, r.Result); len(results) > maxResults {
			return nil, fmt.Errorf("it has more than %d runs, which is the limit", maxResults)
		}
	}
	if _, err := d.Token(); err != nil || d.More() {
		return nil, errNoResults
	}
	return restored(results), nil
}

// restored completes results that were decoded from JSON.
func restored(results []Result) []Result {
	results = slices.Clone(results)
	for i := range results {
		r := &results[i]
		if r.asked.Engine != "" {
			continue
		}
		if r.asked = r.reported(); r.Rate == 0 || r.OfferedPerS > 0 {
			continue
		}
		// Releases up to 0.4.0 did not judge the rate, and timed a ping-pong from when it was sent.
		r.OfferedPerS = r.offered()
		r.RateNotReached = r.Wrong() == nil && !r.disturbed() && r.DeliveredPerS < r.OfferedPerS*(0.9-1/r.Rate/r.DurationS)
		r.timedFromSending = r.engine().pingPong && !r.Echo
	}
	return results
}

// reported returns the settings as far as the JSON of a result has them, with the defaults of those that it omits.
func (r *Result) reported() Scenario {
	s, d := r.Scenario, Default()
	s.Kill, s.NewKey, s.Forged = cmp.Or(s.Kill, d.Kill), cmp.Or(s.NewKey, d.NewKey), cmp.Or(s.Forged, d.Forged)
	s.BusyPoll, _ = time.ParseDuration(r.BusyPoll)
	s.GSO, _, _ = strings.Cut(s.GSO, " ") // the reason why it is off may be reworded
	s.GRO, _, _ = strings.Cut(s.GRO, " ")
	return s
}
