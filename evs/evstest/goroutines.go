package evstest

import (
	"regexp"
	"runtime"
	"strings"
)

var bubbleName = regexp.MustCompile(`synctest bubble \d+`)

// bubble returns the name that the runtime gives to the bubble of this goroutine.
func bubble() string { return bubbleName.FindString(stacks(false)) }

// goroutinesOf returns the stacks of the goroutines in a bubble, without those of package testing.
func goroutinesOf(bubble string) (list []string) {
	for s := range strings.SplitSeq(stacks(true), "\n\n") {
		state, frames, _ := strings.Cut(s, "\n")
		if bubbleName.FindString(state) == bubble && !strings.HasPrefix(frames, "testing") {
			list = append(list, strings.TrimSpace(s))
		}
	}
	return list
}

// stacks returns the stack of this goroutine, or those of all.
func stacks(all bool) string {
	for buf := make([]byte, 1<<16); ; buf = make([]byte, 2*len(buf)) {
		if n := runtime.Stack(buf, all); n < len(buf) {
			return string(buf[:n])
		}
	}
}
