package ledger

import (
	"math"
	"slices"
	"strings"
	"testing"

	"stampede/evs/replica"
	"stampede/evs/replica/client"
)

// history is what the clients see of a short run.
type history struct {
	results []record // results of client 1
	events  [followers][]record
	backup  record
	sentAt  uint64 // newest record when client 1 sent its second command
	version int
}

func rightHistory() *history {
	all := []record{
		{Cause: replica.Upgrade, Time: 10, Version: 1},
		{Cause: replica.Command, Time: 20, Version: 1, Alarm: 30, Client: 1, Number: 1, Count: 1},
		{Cause: replica.Alarm, Time: 30, Version: 1},
		{Cause: replica.Upgrade, Time: 40, Version: 2},
		{Cause: replica.Command, Time: 50, Version: 2, Client: 1, Number: 2, Count: 2},
	}
	for i := range all {
		all[i].Event, all[i].Index, all[i].Steps = uint64(i+1), uint64(i+1), uint64(i+1)
	}
	commands := func() []record { return []record{all[1], all[4]} }
	return &history{results: commands(), events: [...][]record{slices.Clone(all), slices.Clone(all), commands()}, backup: all[4], sentAt: 2, version: 2}
}

// change changes a record wherever it was seen.
func (h *history) change(event uint64, f func(*record)) {
	for _, list := range append(h.events[:], h.results) {
		for i := range list {
			if list[i].Event == event {
				f(&list[i])
			}
		}
	}
	if h.backup.Event == event {
		f(&h.backup)
	}
}

// verdict returns the judge's first complaint, or "right".
func (h *history) verdict() string {
	j := new(judge)
	for i, r := range h.results {
		if err := j.result(1, client.Result{Number: uint64(i + 1), Data: encode(&r)}, sending{newest: uint64(i) * h.sentAt}); err != nil {
			return err.Error()
		}
	}
	for i, list := range h.events {
		for _, r := range list {
			if err := j.event(i, client.Event{Position: client.Position{Event: r.Event}, Topic: uint64(r.Client), Data: encode(&r)}); err != nil {
				return err.Error()
			}
		}
	}
	if err := j.backup(h.backup, j.command); err != nil {
		return err.Error()
	}
	if missing := j.missing([clients + 1]uint64{1: 2}, h.version); missing != "" {
		return missing
	}
	if !j.Ahead.IsZero() {
		return "ahead"
	}
	return "right"
}

func TestJudgeFindsEachWrongHistory(t *testing.T) {
	everywhere := func(event uint64, f func(*record)) func(*history) {
		return func(h *history) { h.change(event, f) }
	}
	for name, c := range map[string]struct {
		damage func(*history)
		want   string
	}{
		"nothing wrong":        {func(*history) {}, "right"},
		"command twice":        {everywhere(5, func(r *record) { r.Count = 3 }), "lost, repeated or out of order"},
		"command lost":         {everywhere(5, func(r *record) { r.Count = 1 }), "lost, repeated or out of order"},
		"results swapped":      {func(h *history) { slices.Reverse(h.results) }, "command 1 is due"},
		"result of another":    {everywhere(2, func(r *record) { r.Client = 2 }), "command 1 is due"},
		"result missing":       {func(h *history) { h.results = h.results[:1] }, "1 results of 2"},
		"result is not event":  {func(h *history) { h.results[1].Chain++ }, "two different records"},
		"effect before send":   {func(h *history) { h.sentAt = 5 }, "took effect before"},
		"index with a gap":     {everywhere(4, func(r *record) { r.Index++ }), "index of a step"},
		"event missing":        {func(h *history) { h.events[1] = slices.Delete(h.events[1], 2, 3) }, "a gap or a duplicate"},
		"event twice":          {func(h *history) { h.events[0] = slices.Insert(h.events[0], 2, h.events[0][1]) }, "a gap or a duplicate"},
		"last event missing":   {func(h *history) { h.events[1] = h.events[1][:4] }, "follower 2 is at event 4 of 5"},
		"followers differ":     {func(h *history) { h.events[1][2].Time++ }, "two different records"},
		"gap in a topic":       {func(h *history) { h.events[2] = h.events[2][1:] }, "or another topic"},
		"end of topic missing": {func(h *history) { h.events[2] = h.events[2][:1] }, "follower 3"},
		"another topic":        {func(h *history) { h.events[2] = h.events[0] }, "or another topic"},
		"time goes back":       {everywhere(4, func(r *record) { r.Time = 29 }), "time went back"},
		"time runs ahead":      {everywhere(5, func(r *record) { r.Time = math.MaxInt64 }), "ahead"},
		"alarm early":          {everywhere(3, func(r *record) { r.Time = 29 }), "fired early"},
		"alarm twice":          {everywhere(4, func(r *record) { r.Cause, r.Version = replica.Alarm, 1 }), "fired twice"},
		"alarm skipped":        {everywhere(4, func(r *record) { r.Alarm = 45 }), "did not fire"},
		"last alarm missing":   {everywhere(5, func(r *record) { r.Alarm = 60 }), "has not fired"},
		"no alarm in a lead":   {everywhere(5, func(r *record) { r.Time, r.Alarm = math.MaxInt64-1, math.MaxInt64 }), "has not fired"},
		"version without step": {everywhere(5, func(r *record) { r.Version = 3 }), "version must rise"},
		"upgrade twice":        {everywhere(4, func(r *record) { r.Version = 1 }), "version must rise"},
		"upgrade missing":      {func(h *history) { h.version = 3 }, "told to offer 3"},
		"backup too old":       {func(h *history) { h.backup = h.results[0] }, "backup began after"},
		"backup differs":       {func(h *history) { h.backup.Chain++ }, "two different records"},
	} {
		h := rightHistory()
		c.damage(h)
		if got := h.verdict(); !strings.Contains(got, c.want) {
			t.Errorf("%s: %s; want %q", name, got, c.want)
		}
	}
}
