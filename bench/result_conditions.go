package bench

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"stampede/internal/remote/fleet"
)

// conditions returns what the figures depend on besides the settings, with the values that each condition had.
// It leaves out what the results do not tell.
func conditions(results []Result) map[string][]string {
	all := map[string][]string{}
	add := func(name string, value any) {
		if text := fmt.Sprint(value); text != "" && text != "0" {
			all[name] = append(all[name], text)
		}
	}
	addMachine := func(e *Environment) {
		add("version", e.Version)
		add("kernel", e.Kernel)
		add("CPU", e.CPU)
		add("cores", e.Cores)
		add("AES instructions", e.AES)
		add("rmem_max", e.RmemMax)
	}
	for i := range results {
		r := &results[i]
		if r.fromCSV {
			continue
		}
		addMachine(&r.Environment)
		add("warm-up", span(r.WarmupS*1e6))
		add("bytes of a datagram", r.DatagramBytes)
		add("bytes of the receive buffer", r.ReceiveBufferBytes)
		for _, h := range r.PerHost {
			add("machines", h.Name)
			add("file system", h.FileSystem)
			if h.Machine != nil {
				addMachine(h.Machine)
			}
			if h.Card != nil {
				add("network", fleet.Card(*h.Card))
			}
		}
	}
	for name, values := range all {
		slices.Sort(values)
		all[name] = slices.Compact(values)
	}
	return all
}

// differences returns a line for each condition in which two benches differ.
func differences(earlier, later []Result) (lines []string) {
	add := func(name, before, after string) {
		lines = append(lines, fmt.Sprintf("also differs: %s: %s before, and %s now", name, before, after))
	}
	before, after := conditions(earlier), conditions(later)
	for _, name := range slices.Sorted(maps.Keys(before)) {
		if after[name] != nil && !slices.Equal(before[name], after[name]) {
			add(name, strings.Join(before[name], " / "), strings.Join(after[name], " / "))
		}
	}
	// Results have the measured duration, which varies a little, so only a large difference is named.
	duration := func(results []Result) float64 {
		_, middle, _ := spread(pointers(results), func(r *Result) float64 { return r.DurationS * 1e6 })
		return middle
	}
	if a, b := duration(earlier), duration(later); max(a, b) > 1.2*min(a, b) {
		add("duration", span(a), span(b))
	}
	return lines
}
