package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"stampede/evs"
	"stampede/internal/daemon"
	"stampede/internal/testkit/rig"
)

// Texts of others cannot give commands to a terminal, nor look like lines of this program.
func TestTextsOfOthers(t *testing.T) {
	d := startDaemons(t, 1, daemon.ServerOptions{})[0]
	h, err := evs.Dial(t.Context(), d.socket, evs.HandleOptions{})
	if err != nil {
		t.Fatal(err)
	}
	defer h.Close()
	const hostile = "\x1b[2J\u009b2J\nforged"
	for _, arg := range [][]string{{}, {"--json"}} {
		got := make(chan outcome)
		go func() { got <- run(t, append([]string{"recv", "--socket", d.socket, "--count", "1", "g"}, arg...)...) }()
		rig.Until(t, "recv has joined", func() bool { return run(t, "wait", "--socket", d.socket, "g").status == 0 })
		if _, err := h.McastConfirmed(t.Context(), evs.Agreed, []evs.Group{evs.GroupNamed("g")}, []byte(hostile)); err != nil {
			t.Fatal(err)
		}
		o := <-got
		if strings.ContainsAny(o.stdout, "\x1b\u009b") || strings.Count(o.stdout, "\n") != 1 || !strings.Contains(o.stdout, "forged") {
			t.Errorf("recv %s: %q", arg, o.stdout)
		}
	}
}

// A name that leads to a file without an end is refused.
func TestEndlessInput(t *testing.T) {
	if _, err := os.Stat("/dev/zero"); err != nil {
		t.Skip(err)
	}
	for _, arg := range [][]string{
		{"sim", "/dev/zero"},
		{"sim", "--throughput", "--costs", "/dev/zero"},
		{"network", "--on", "a,b", "--launch", "false {host}", "--limits", "/dev/zero"},
		{"network", "--on", "a,b", "--launch", "false {host}", "--against", "/dev/zero"},
		{"bench", "--on", "/dev/zero"},
		{"config", "check", "--config", "/dev/zero"},
	} {
		if o := run(t, arg...); o.status == 0 || !strings.Contains(o.stderr, "longer than ") || len(o.stderr) > 1000 {
			t.Errorf("%s: status %d, %.1000s", arg, o.status, o.stderr)
		}
	}
}

// Only the machines that take part are connected.
func TestUnusedMachines(t *testing.T) {
	names := filepath.Join(t.TempDir(), "names")
	reach := filepath.Join(t.TempDir(), "reach")
	if err := os.WriteFile(reach, []byte("#!/bin/sh\necho $1 >>"+names+"\nexit 1\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	run(t, "bench", "--size", "64", "--on", "n[1-50]", "--hosts", "2", "--launch", reach+" {host}")
	text, err := os.ReadFile(names)
	if got := strings.Fields(string(text)); err != nil || len(got) == 0 || len(got) > 2 || strings.Trim(strings.Join(got, ""), "n12") != "" {
		t.Errorf("connected: %q, %v", text, err)
	}
}
