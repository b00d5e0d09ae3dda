package main

import (
	"strings"
	"testing"

	"stampede/internal/daemon"
	"stampede/internal/testkit/testenv"
)

func TestGuessesLeadToTheRightName(t *testing.T) {
	testenv.NotShort(t)
	t.Parallel()
	for arg, want := range map[string]string{
		"bensh":                   "bench?",
		"Status":                  "status?",
		"disc":                    "disconnect?",
		"man sent":                "send?",
		"daemon status":           "stampede status?",
		"config chek":             "check?",
		"members -json":           "--json?",
		"recv --cuont 1":          "--count?",
		"daemon --log-level x":    "--daemon-log-level?",
		"daemon --socket /x.sock": "--daemon-socket?",
	} {
		if o := run(t, strings.Fields(arg)...); o.status != wrongUsage || !strings.Contains(o.stderr, ": do you mean "+want) {
			t.Errorf("%s: want %q: %+v", arg, want, o)
		}
	}
	wantParts(t, run(t, "help", "leafe").stderr, "do you mean leave?")
	for _, arg := range []string{"xyzzy", "status -x", "status xyzzy", "daemon --endpoints x"} {
		if o := run(t, strings.Fields(arg)...); o.status != wrongUsage || strings.Contains(o.stderr, "do you mean") {
			t.Errorf("%s: %+v", arg, o)
		}
	}
}

// The verbs that take groups as arguments also take --group, as send does.
func TestGroupFlag(t *testing.T) {
	d := startDaemon(t, daemon.ServerOptions{})
	receiver := d.start(t, "recv", "--group", "news", "sport", "--count", "2", "--raw")
	d.prints(t, "wait", "-g", "news", "--group", "sport")
	d.prints(t, "send", "--group", "news", "one")
	d.prints(t, "send", "--group", "sport", "two")
	if o := receiver.end(t); o.status != 0 || o.stdout != "one\ntwo\n" {
		t.Errorf("%+v", o)
	}
	wantParts(t, d.prints(t, "monitor", "--group", "weather", "--count", "2"), "group weather")
	if o := d.run(t, "hello\n", "chat", "--group", "talk"); o.status != 0 || !strings.Contains(o.stdout, "hello") {
		t.Errorf("%+v", o)
	}
	wantRefused(t, "chat", wrongUsage, map[string]string{"--group a b": "unexpected argument"})
	wantRefused(t, "recv", wrongUsage, map[string]string{"--count 1": "an argument is missing"})
}
