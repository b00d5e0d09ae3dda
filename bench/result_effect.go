package bench

import (
	"cmp"
	"fmt"
	"maps"
	"runtime"
	"slices"

	"stampede/batch"
	"stampede/bench/internal/worker"
)

// This file finds the settings that were asked for and not in effect. A comparison would credit them with the figures
// of other settings.

// noEffectIf records that a setting was not in effect.
func (r *Result) noEffectIf(applies bool, flag, why string) {
	if !applies {
		return
	}
	if r.NotInEffect == nil {
		r.NotInEffect = map[string]string{}
	}
	r.NotInEffect[flag] = why
}

// findIgnored finds the settings that cannot have an effect in this kind of run, on any host.
func (r *Result) findIgnored() {
	s := &r.asked
	for flag, value := range s.varied() {
		r.noEffectIf(s.ignores(flag, value), flag, "this kind of run does not have it")
	}
	r.noEffectIf(s.varies("wait") && s.Via == "poll", "wait", "a program that polls never waits")
	r.noEffectIf(s.ZeroCopy && s.largest() < batch.DefaultMinLendBytes, "zero-copy",
		fmt.Sprintf("messages below %d bytes are copied", batch.DefaultMinLendBytes))
	r.noEffectIf(s.ZeroCopy && s.Compress != "off", "zero-copy", "compressed messages are copied")
}

// ignores reports whether the engine of s makes the same run with a value as with the default, although they differ.
func (s *Scenario) ignores(flag, value string) bool {
	used := func(s Scenario) Scenario {
		s = s.normal()
		if e := s.engine(); e.describe != nil {
			e.describe(&s)
		}
		return s
	}
	usual := plainScenario()
	usual.Engine = s.Engine
	usual.Echo = s.Echo
	wanted := usual
	wanted.set(flag, value) // Request.Plan has checked the value
	return wanted.canonical() != usual && used(wanted) == used(usual)
}

// findUnavailable finds the settings that a host could not use.
func (r *Result) findUnavailable(host *worker.State) {
	s := &r.asked
	varied := s.varied()
	r.noEffectIf(host.Fallback != "", "socket", host.Fallback)
	r.noEffectIf((s.GSO == "on" || varied["gso"] == "auto") && host.GSO != "on", "gso", "a host has "+host.GSO)
	r.noEffectIf((s.GRO == "on" || varied["gro"] == "auto") && host.GRO != "on", "gro", "a host has "+host.GRO)
	wait := cmp.Or(varied["wait"], s.Wait)
	r.noEffectIf(wait != "auto" && host.Wait != wait, "wait", "a host has "+host.Wait)
	r.noEffectIf(s.BusyPoll > 0 && host.BusyPoll != "on", "busy-poll", "a host has "+host.BusyPoll)
	r.noEffectIf(s.Batch > 0 && host.Batch != s.Batch, "receive-batch", fmt.Sprint("a host has ", host.Batch))
	r.noEffectIf(s.Batch > 0 && s.Socket == "ring" && host.Fallback == "", "receive-batch", "a ring needs no system call to receive")
	r.noEffectIf(s.InParts && s.largest() < host.Datagram/2, "in-parts", "such short messages have one part")
	granted := host.Buffer
	if runtime.GOOS == "linux" {
		granted /= 2 // Linux reports twice what it has granted; see socket(7)
	}
	r.noEffectIf(granted < s.Buffer, "receive-buffer", fmt.Sprintf("a host was granted %d bytes", granted))
}

// effectNotes returns a sentence for each of these flags whose setting was not in effect.
func (r *Result) effectNotes(flags map[string]string) (notes []string) {
	for _, flag := range slices.Sorted(maps.Keys(flags)) {
		if r.NotInEffect[flag] != "" {
			notes = append(notes, r.effectNote(flag))
		}
	}
	return notes
}

func (r *Result) effectNote(flag string) string {
	return fmt.Sprintf("--%s was not in effect: %s", flag, r.NotInEffect[flag])
}
