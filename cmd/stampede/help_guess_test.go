package main

import (
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"stampede/internal/daemon"
	"stampede/internal/testkit/testenv"
)

func TestGuessesLeadToTheRightName(t *testing.T) {
	testenv.NotShort(t)
	t.Parallel()
	for arg, want := range map[string]string{
		"start":                   "daemon? As a service: systemctl start stampede",
		"stop --now":              "leave?",
		"restart":                 "reload? To restart the service: systemctl restart stampede",
		"pub news hello":          "send?",
		"sub news":                "recv?",
		"member list":             "members?",
		"endpoint health":         "status?",
		"bensh":                   "bench?",
		"Status":                  "status?",
		"disc":                    "disconnect?",
		"man pub":                 "send?",
		"daemon stop":             "stampede leave?",
		"daemon status":           "stampede status?",
		"keys rm 1":               "drop?",
		"config validate":         "check?",
		"replica ls":              "status?",
		"status --endpoints=x":    "--socket?",
		"status -s x":             "--socket?",
		"members -w json":         "--json?",
		"members -json":           "--json?",
		"send --subject news":     "--group?",
		"recv --cuont 1":          "--count?",
		"daemon -c x":             "--config?",
		"daemon --host x":         "--bind?",
		"daemon --log-level x":    "--daemon-log-level?",
		"daemon --http_port 1":    "--daemon-http?",
		"daemon --socket /x.sock": "--daemon-socket?",
	} {
		if o := run(t, strings.Fields(arg)...); o.status != wrongUsage || !strings.Contains(o.stderr, ": do you mean "+want) {
			t.Errorf("%s: want %q: %+v", arg, want, o)
		}
	}
	wantParts(t, run(t, "help", "stop").stderr, "do you mean leave?")
	for _, arg := range []string{"xyzzy", "status -x", "status xyzzy", "daemon --endpoints x"} {
		if o := run(t, strings.Fields(arg)...); o.status != wrongUsage || strings.Contains(o.stderr, "do you mean") {
			t.Errorf("%s: %+v", arg, o)
		}
	}
}

// Each guess leads to a name that exists, and no guess is a verb itself.
func TestGuessesAreConsistent(t *testing.T) {
	top := root()
	exists := func(path ...string) bool {
		_, rest, err := top.Find(strings.Fields(strings.Join(path, " ")))
		return err == nil && len(rest) == 0
	}
	for parent, guesses := range verbGuesses {
		for _, g := range guesses {
			for word := range strings.FieldsSeq(g.words) {
				if exists(parent, word) || !exists(parent, g.name) {
					t.Errorf("stampede %s %s leads to %s", parent, word, g.name)
				}
			}
		}
	}
	flags := map[string]bool{"version": true} // cobra adds it when the program runs
	for _, v := range verbs() {
		v.Flags().VisitAll(func(f *pflag.Flag) { flags[f.Name] = true })
	}
	for _, g := range flagGuesses {
		if !flags[g.name] {
			t.Errorf("no verb has the flag --%s", g.name)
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
