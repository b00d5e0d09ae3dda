package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"stampede/internal/testkit/rig"
	"stampede/internal/testkit/testenv"
)

// fakeLogin returns a value for --launch that reaches no host, but notes its name and then runs a
// command. called returns the names so far.
func fakeLogin(t *testing.T, then string) (launch string, called func() []string) {
	script := filepath.Join(t.TempDir(), "ssh")
	testenv.Must(t, os.WriteFile(script, []byte("#!/bin/sh\necho \"$1\" >>\"$0.log\"\n"+then+"\n"), 0o755))
	return script + " {host}", func() []string {
		text, _ := os.ReadFile(script + ".log")
		return strings.Fields(string(text))
	}
}

// However a command fails, the files of an earlier run are not where a script looks for its results.
func TestNoResultOfAnEarlierRun(t *testing.T) {
	launch, _ := fakeLogin(t, "exit 1")
	ofNetwork, ofBench := []string{"--bad-hosts", "--json", "--csv", "--report"}, []string{"--json", "--csv", "--report", "--benchstat"}
	for _, c := range []struct {
		line    string
		outputs []string
		status  int
	}{
		{"network --on a,b", ofNetwork, failed},
		{"network --on a,b --report /dev/null/x", ofNetwork[:3], failed},
		{"network --on missing.txt", ofNetwork, wrongUsage},
		{"network --on a,b --for long", ofNetwork, wrongUsage},
		{"bench --on a,b --size 64", ofBench, failed},
	} {
		arg := append(strings.Fields(c.line), "--launch", launch, "--program", "/none")
		var paths []string
		for _, flag := range c.outputs {
			paths = append(paths, testenv.TempFile(t, flag[2:], "node7\n"))
			arg = append(arg, flag, paths[len(paths)-1])
		}
		o := run(t, arg...)
		for _, path := range paths {
			_, err := os.Stat(path)
			if kept, _ := os.ReadFile(path + ".stale"); o.status != c.status || err == nil || string(kept) != "node7\n" {
				t.Errorf("%s: status %d, %s: %v, kept %q: %s", c.line, o.status, filepath.Base(path), err, kept, o.stderr)
			}
		}
	}
}

func TestNetworkLogsInToHostsOnly(t *testing.T) {
	for text, want := range map[string]int{
		"NodeName=node[1-2] CPUs=16\nPartitionName=all Nodes=ALL\n": 2,
		"all:\n  hosts:\n    node1:\n":                              0,
		"r1n[1-9999]\nr2n[1-9999]\n":                                0,
	} {
		launch, called := fakeLogin(t, "echo 'Host key verification failed.' >&2; exit 255")
		o := run(t, "network", "--on", testenv.TempFile(t, "list", text), "--launch", launch, "--program", "/none")
		says := map[int]string{0: "list:", 2: "known_hosts"}[want]
		if names := called(); len(names) != want || strings.Trim(strings.Join(names, ""), "node12") != "" || !strings.Contains(o.stderr, says) {
			t.Errorf("%q: logins to %q: %s", text, names, o.stderr)
		}
	}
}

// The logins would wait for an hour, so the test hangs if the program waits for them.
func TestInterruptEndsLogins(t *testing.T) {
	const atOnce = 8
	for _, verb := range [][]string{{"network"}, {"bench", "--size", "64"}} {
		launch, called := fakeLogin(t, "exec sleep 3600")
		cmd := program(t, append(verb, "--on", "node[1-50]", "--launch", launch, "--program", "/none")...)
		testenv.Must(t, cmd.Start())
		rig.Until(t, "the logins have begun", func() bool { return len(called()) >= atOnce })
		testenv.Must(t, cmd.Process.Signal(os.Interrupt))
		if cmd.Wait(); cmd.ProcessState.ExitCode() != failed || len(called()) != atOnce {
			t.Errorf("%s: %v after %d logins", verb[0], cmd.ProcessState, len(called()))
		}
	}
}

func TestLimitsNameTheLine(t *testing.T) {
	for text, want := range map[string]string{
		"loss = 1\nlos = 1\n":       "limits:2: unknown: los",
		"# a comment\nloss = 1 %\n": "limits:2: \"loss = 1 %\"",
		"\nloss = \"1\"\n":          "limits:2: ",
		"loss = 1\n\nslow = 200\n":  "limits:3: slow: 200 is not from 0 to 100",
		"flaps = -1\n":              "limits:1: flaps",
	} {
		if o := run(t, "network", "--on", "a,b", "--launch", "false {host}", "--limits", testenv.TempFile(t, "limits", text)); o.status != wrongUsage || !strings.Contains(o.stderr, want) {
			t.Errorf("%q: status %d: %s", text, o.status, o.stderr)
		}
	}
}
