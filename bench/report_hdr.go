package bench

import (
	"bytes"
	"fmt"
	"regexp"
	"strings"

	"github.com/HdrHistogram/hdrhistogram-go"

	"stampede/bench/internal/worker"
)

// hdrFiles are patterns for the names of the files of eachHdr.
var hdrFiles = []string{"[0-9][0-9][0-9]*_*.hgrm", "[0-9][0-9][0-9]*_*.hlog"}

// maxHdrSettings is the length at which the settings in a file's name are cut, so that the whole name fits in 255 bytes.
const maxHdrSettings = 220

// eachHdr calls write for the files in HdrHistogram's formats: the percentiles of each round (.hgrm), and the log of
// all rounds of each run (.hlog). A name begins with the number of the result, or of the first round, from 1.
func eachHdr(results []Result, write func(name string, text []byte) error) error {
	names := map[*Result]string{}
	for i, r := range pointers(results) {
		names[r] = fmt.Sprintf("%03d_%.*s", i+1, maxHdrSettings, strings.NewReplacer("/", "_", "=", "-", ":", "x").Replace(r.asked.path()))
		if !r.LatencyUS.hasHistogram() {
			continue
		}
		name := names[r]
		if r.Repetition > 0 {
			name += fmt.Sprintf("_run-%d", r.Repetition)
		}
		text, err := percentileText(r)
		if err == nil {
			err = write(name+".hgrm", text)
		}
		if err != nil {
			return err
		}
	}
	timed := filter(pointers(results), func(r *Result) bool { return r.LatencyUS.hasHistogram() && r.carried() })
	for _, rounds := range groupBy(timed, (*Result).subject) {
		text, err := histogramLog(rounds)
		if err == nil {
			err = write(names[rounds[0]]+".hlog", text)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// percentileText returns the percentiles of the latency at the senders.
func percentileText(r *Result) ([]byte, error) {
	var text bytes.Buffer
	const ticks = 5 // lines of percentiles that are printed for each halving of the distance to 100 %
	_, err := pool([]*Result{r}, atSenders).PercentilesPrint(&text, ticks, 1e3)
	text.WriteString("#[Values are microseconds until the delivery at the sender]\n")
	return text.Bytes(), err
}

// notInTag matches what would end a tag of a log.
var notInTag = regexp.MustCompile(`[,\s]`)

// histogramLog returns a log with an interval for each round. A histogram with a tag has the deliveries at one host, or
// those of one size. The one without a tag, which the tools read by default, has all.
func histogramLog(rounds []*Result) ([]byte, error) {
	var text bytes.Buffer
	log := hdrhistogram.NewHistogramLogWriter(&text) // A buffer accepts all writes.
	log.OutputLogFormatVersion()
	log.OutputComment("[Values are nanoseconds. Each interval is a round, and the times count only what was measured]")
	log.OutputBaseTime(0)
	log.OutputLegend()
	var beginMS int64
	for _, r := range rounds {
		endMS := beginMS + r.asked.Duration.Milliseconds()
		all := worker.NewHistogram()
		interval := []*hdrhistogram.Histogram{all}
		for _, t := range tails([]*Result{r}) {
			if t.isHost() && !t.applied {
				all.Merge(t.ns)
			}
			if t.isHost() {
				t.ns.SetTag("host-" + notInTag.ReplaceAllString(strings.TrimPrefix(r.host(t.host).label(), "host "), "_"))
			} else {
				t.ns.SetTag(fmt.Sprint("size-", t.size))
			}
			interval = append(interval, t.ns)
		}
		for _, h := range interval {
			h.SetStartTimeMs(beginMS)
			h.SetEndTimeMs(endMS)
			if err := log.OutputIntervalHistogram(h); err != nil {
				return nil, err
			}
		}
		beginMS = endMS
	}
	return text.Bytes(), nil
}
