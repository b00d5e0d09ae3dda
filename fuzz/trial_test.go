package fuzz

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"regexp"
	"runtime/debug"
	"slices"
	"strings"
	"testing"

	"stampede/wire"
)

// trial is one run of a conversation with some changes. A panic or a call of Fatalf ends only the trial, so that the
// test can find out which changes the failure needs.
type trial struct {
	testing.TB
	verbose bool
	changes changes
	next    int      // index of the next packet
	changed []Packet // what the changes have made so far
	failure string   // the cause in one line, and then details; "" if the trial has passed
}

// try calls play, and fails t if that fails. The message has the cause, then the changes that it needs, then details.
func try(t testing.TB, name string, all changes, play func(*trial)) {
	first := &trial{TB: t, verbose: isVerbose(t), changes: all}
	if first.verbose {
		t.Log(name)
	}
	if first.fails(play) {
		t.Fatal(first.reduce(play).report(name))
	}
}

// isVerbose reports whether a target runs with -v. Under libFuzzer, the test has another name and Verbose would panic.
func isVerbose(t testing.TB) bool { return strings.HasPrefix(t.Name(), "Fuzz") && testing.Verbose() }

// fatal is the value with which trial.Fatalf panics.
type fatal string

func (t *trial) Fatalf(format string, arg ...any) { panic(fatal(fmt.Sprintf(format, arg...))) }

// outerFrames matches the frames of a stack that handle a panic, and those that have started the trial.
var outerFrames = regexp.MustCompile(`(?s)^.*?\npanic\(.*?\n.*?\n|\S*\(\*trial\)\.fails\(.*`)

// fails runs the trial, and reports whether it has failed.
func (t *trial) fails(play func(*trial)) (failed bool) {
	defer func() {
		switch cause := recover().(type) {
		case nil:
		case fatal:
			t.failure = string(cause)
		default:
			t.failure = fmt.Sprintf("panic: %v\n%s", cause, outerFrames.ReplaceAll(debug.Stack(), nil))
		}
		failed = t.failure != ""
	}()
	resetMutator()
	play(t)
	return false
}

// reduce returns a failed trial that passes without any one of its changes.
func (t *trial) reduce(play func(*trial)) *trial {
	for _, at := range slices.Sorted(maps.Keys(t.changes)) {
		fewer := &trial{TB: t.TB, changes: maps.Clone(t.changes)}
		delete(fewer.changes, at)
		if fewer.fails(play) {
			return fewer.reduce(play)
		}
	}
	return t
}

// report describes a failed trial. stampede fuzz adds the fields of the datagram at its end.
func (t *trial) report(name string) string {
	const maxListed = 8 // one change can affect many packets
	cause, details, _ := strings.Cut(t.failure, "\n")
	if len(t.changed) == 0 {
		return fmt.Sprintf("%s\nin %s, without any change\n%s", cause, name, details)
	}
	var b strings.Builder
	fmt.Fprintf(&b, "%s\nin %s, with these changes:\n", cause, name)
	for i, p := range t.changed {
		if i < maxListed-1 || i == len(t.changed)-1 {
			fmt.Fprintf(&b, "  %v from %d: %s\n", kindOf(p.Bytes), p.From.Port(), p.Change)
		} else if i == maxListed-1 {
			fmt.Fprintf(&b, "  (%d more)\n", len(t.changed)-maxListed)
		}
	}
	fmt.Fprintf(&b, "%s\nlast changed datagram %x", details, t.changed[len(t.changed)-1].Bytes)
	return b.String()
}

// nextChange counts a packet, and returns the random source of its change, or nil if it has none.
func (t *trial) nextChange() *rand.Rand {
	source, ok := t.changes[t.next]
	t.next++
	if !ok {
		return nil
	}
	return rand.New(new(source))
}

// note keeps a changed packet for the report. With -v, it prints all changes and the beginning of the conversation at
// once, because a trial that hangs gets no report.
func (t *trial) note(p Packet) {
	if p.Change != "" {
		t.changed = append(t.changed, p)
	}
	switch {
	case !t.verbose:
	case p.Change != "":
		t.Logf("%s: datagram %x", p.Change, p.Bytes)
	case t.next < 100:
		b := slices.Clone(p.Bytes)
		Repair(b) // some scenarios run without checksums
		t.Log(wire.Dump(b))
	}
}

func TestFindingBeginsWithItsCauseAndTheChangesThatItNeeds(t *testing.T) {
	ack := resized([]byte{wire.Version, byte(wire.KindAck)}, wire.HeaderBytes)
	for cause, fail := range map[string]func(*trial){
		"stalled":       func(t *trial) { t.Fatalf("stalled\nwith details") },
		"panic: broken": func(*trial) { panic("broken") },
	} {
		play := func(t *trial) {
			var changed [3]bool
			for i := range changed {
				if t.nextChange() != nil {
					changed[i] = true
					t.note(Packet{From: address(1), Bytes: ack, Change: fmt.Sprint("change ", i)})
				}
			}
			if changed[0] && changed[2] {
				fail(t)
			}
		}
		first := &trial{TB: t, changes: changes{0: {}, 1: {}, 2: {}}}
		if !first.fails(play) {
			t.Fatalf("%s: the trial has passed", cause)
		}
		want := cause + "\nin a test, with these changes:\n  ack from 1: change 0\n  ack from 1: change 2\n"
		if got := first.reduce(play).report("a test"); !strings.HasPrefix(got, want) {
			t.Errorf("the report is\n%s\nbut should begin with\n%s", got, want)
		}
	}
}
