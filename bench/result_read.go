package bench

import (
	"archive/tar"
	"bytes"
	"cmp"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"stampede/internal/text/input"
)

// Limits of a file with results.
const (
	maxResultBytes = 256 << 20
	maxResults     = 100_000
	maxHostResults = 100_000 // most entries of per_host that are kept, in all runs together
)

// The directory of a record has the archive archiveName, which has the JSON in the file resultsName.
const archiveName, resultsName = "details.tar.gz", "result.json"

// readResults reads the results in a JSON file, or in the directory or the archive of a record.
func readResults(ctx context.Context, path string) ([]Result, error) {
	if info, err := os.Stat(path); err == nil && info.IsDir() {
		found, _ := fs.Glob(os.DirFS(path), archiveName)
		if found == nil {
			found, _ = fs.Glob(os.DirFS(path), "*/"+archiveName)
		}
		if len(found) != 1 {
			return nil, fmt.Errorf("%s has %d records: name one directory that has a file %s", path, len(found), archiveName)
		}
		path = filepath.Join(path, found[0])
	}
	content, err := input.File(ctx, path, "file with results", maxResultBytes)
	if err != nil {
		return nil, err
	}
	results, err := parseResults(content)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return results, nil
}

// unpackResults returns the JSON in an archive that writeDetails has written.
func unpackResults(archive []byte) ([]byte, error) {
	plain, err := gzip.NewReader(bytes.NewReader(archive))
	if err != nil {
		return nil, err
	}
	limited := io.LimitReader(plain, maxResultBytes)
	for files := tar.NewReader(limited); ; {
		header, err := files.Next()
		if err != nil {
			return nil, err
		}
		if header.Name == resultsName && header.Size <= maxResultBytes {
			text, err := io.ReadAll(files)
			_, damage := io.Copy(io.Discard, limited) // the checksum is at the end
			return text, cmp.Or(err, damage)
		}
	}
}

var errNoResults = errors.New("it is not the --json of stampede bench")

// parseResults reads what WriteJSON or writeDetails of any release has written.
func parseResults(text []byte) (results []Result, err error) {
	if bytes.HasPrefix(text, []byte("\x1f\x8b")) { // gzip
		if text, err = unpackResults(text); err != nil {
			return nil, fmt.Errorf("it is damaged, or not the %s of stampede bench --record: %w", archiveName, err)
		}
	}
	hosts := 0
	d := json.NewDecoder(bytes.NewReader(input.Text(text)))
	if first, _ := d.Token(); first != json.Delim('[') {
		return nil, errNoResults
	}
	for d.More() {
		var r struct {
			Result
			PerHost  [MaxHosts]*HostResult `json:"per_host"` // an array limits the memory
			Repeated json.RawMessage       `json:"repeated"`
		}
		if d.Decode(&r) != nil || r.Engine == "" || r.Hosts < 1 {
			return nil, errNoResults
		}
		for _, h := range r.PerHost {
			if h != nil && hosts < maxHostResults {
				r.Result.PerHost = append(r.Result.PerHost, *h)
				hosts++
			}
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
