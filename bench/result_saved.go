package bench

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"stampede/bench/internal/worker"
)

// pageData is the field "page" of a result in JSON. It has the unexported fields of Result that a page needs, so that
// it can be drawn again.
type pageData struct {
	Command    string `json:"command,omitempty"`
	Date       string `json:"date,omitempty"`
	FirstLook  bool   `json:"first_look,omitempty"`
	Announced  string `json:"announced,omitempty"` // one line for each entry
	Missing    string `json:"missing,omitempty"`   // one line for each entry
	Unfinished string `json:"unfinished,omitempty"`

	Duration      time.Duration       `json:"planned_ns,omitempty"`
	Extended      bool                `json:"extended,omitempty"`
	Applied       uint64              `json:"applied,omitempty"`
	SentDatagrams uint64              `json:"sent_datagrams,omitempty"`
	SentData      uint64              `json:"sent_data,omitempty"`
	Portable      bool                `json:"portable,omitempty"`
	Unmerged      bool                `json:"unmerged,omitempty"`
	WindowWait    time.Duration       `json:"window_wait_ns,omitempty"`
	ProbedMbps    float64             `json:"probed_mbit,omitempty"`
	Peaks         [worker.Parts]int64 `json:"peaks_ns,omitzero"`
}

func (r *Result) pageData() pageData {
	p := pageData{
		Command: r.command, Date: r.date, FirstLook: r.firstLook, Unfinished: r.unfinished,
		Announced: strings.Join(r.announced, "\n"), Missing: strings.Join(r.missing, "\n"),
		Duration: r.asked.Duration, Extended: r.extended, Applied: r.applied,
		SentDatagrams: r.sentDatagrams, SentData: r.sentData, Portable: r.portable, Unmerged: r.unmerged,
		WindowWait: r.windowWait, ProbedMbps: r.probedMbps,
	}
	if r.hasTimeChart() {
		p.Peaks = r.peaks
	}
	return p
}

// setPageData is the reverse of pageData, for a result that was restored.
func (r *Result) setPageData(p *pageData) {
	lines := func(text string) []string {
		const most = 100 // The last one takes the rest, which limits the memory.
		if text == "" {
			return nil
		}
		return strings.SplitN(text, "\n", most)
	}
	r.command = p.Command
	r.date = p.Date
	r.firstLook = p.FirstLook
	r.unfinished = p.Unfinished
	r.announced = lines(p.Announced)
	r.missing = lines(p.Missing)
	r.asked.Duration = p.Duration
	r.asked.Warmup = time.Duration(r.WarmupS * 1e9)
	r.extended = p.Extended
	r.applied = p.Applied
	r.sentDatagrams = p.SentDatagrams
	r.sentData = p.SentData
	r.portable = p.Portable
	r.unmerged = p.Unmerged
	r.windowWait = p.WindowWait
	r.probedMbps = p.ProbedMbps
	r.peaks = p.Peaks
}

// Redraw reads saved results, and writes the outputs Report and Hdr for them, and their verdict to w. Like the bench that
// has saved them, it returns an error if a run of Stampede was wrong, or if an objective was missed.
func Redraw(ctx context.Context, path string, w io.Writer, to Outputs) error {
	results, err := readResults(ctx, path)
	if err != nil {
		return err
	}
	if err := checkDrawable(results, to.Hdr != ""); err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	results[0].command = cmp.Or(results[0].command, "not recorded in "+path)
	results[0].date = cmp.Or(results[0].date, "not recorded")
	to = Outputs{Report: to.Report, Hdr: to.Hdr}
	if err := to.retire(); err != nil {
		return err
	}
	if err := to.open(ctx, nil, nil); err != nil {
		return err
	}
	var text bytes.Buffer
	writeTails(&text, results)
	j := judge(results)
	j.write(&text)
	if text.Len() > 0 {
		_, err = fmt.Fprintf(w, "%s\n%s", describeEncryption(scenariosOf(results)), &text)
	}
	if hasWrongRun(results) {
		err = errors.Join(err, errors.New("not all of these runs were right"))
	}
	return errors.Join(err, to.commit(results, true), j.err())
}

// checkDrawable returns an error if saved results lack what Redraw needs, or have a damaged histogram.
func checkDrawable(results []Result, needsHistograms bool) error {
	if len(results) == 0 {
		return errors.New("it has no runs")
	}
	hosts, hasHistograms := 0, false
	scratch := worker.NewHistogram()
	for i, r := range pointers(results) {
		if r.fromCSV {
			return errors.New("CSV lacks most of what a page shows: name the --json or --record of that bench")
		}
		hosts += len(r.PerHost)
		all := []*Latency{r.LatencyUS, r.LatencyOthersUS}
		for _, h := range r.PerHost {
			all = append(all, h.LatencyUS)
		}
		for _, s := range r.PerSize {
			all = append(all, s.LatencyUS)
		}
		for _, l := range all {
			hasHistograms = hasHistograms || l.hasHistogram()
			if err := l.addTo(scratch); err != nil {
				return fmt.Errorf("a histogram of run %d is damaged: %w", i+1, err)
			}
		}
	}
	switch {
	case hosts >= maxHostResults:
		return fmt.Errorf("its runs have %d hosts or more together, which is the limit for a page", maxHostResults)
	case needsHistograms && !hasHistograms:
		return errors.New("it has no histograms for --hdr")
	}
	return nil
}
