package main

import (
	"errors"
	"io"
	"regexp"
	"strings"
	"testing"

	"stampede/internal/daemon"
	"stampede/internal/testkit/testenv"
)

// On a terminal, an error is red and breaks between words. In a pipe it is one line, without commands for a terminal.
func TestErrorsOnATerminal(t *testing.T) {
	const red = "\x1b[31mstampede: "
	arg := []string{"status", "--socket", "/there/is/no/such/socket"}
	for _, noColor := range []string{"", "1"} {
		t.Setenv("TERM", "xterm")
		t.Setenv("NO_COLOR", noColor)
		person, programs := terminal(t)
		cmd := program(t, arg...)
		cmd.Stderr = programs
		if cmd.Run(); cmd.ProcessState.ExitCode() != noDaemon {
			t.Fatal(cmd.ProcessState)
		}
		text := readUntil(t, person, "--socket")
		if strings.HasPrefix(text, red) != (noColor == "") || strings.Contains(text, "\x1b") != (noColor == "") {
			t.Errorf("NO_COLOR=%s: %q", noColor, text)
		}
		wantNarrow(t, "error", strings.NewReplacer("\r", "", "\x1b[31m", "", "\x1b[m", "").Replace(text))
	}
	if o := run(t, arg...); strings.Contains(o.stderr, "\x1b") || strings.Count(o.stderr, "\n") != 1 {
		t.Errorf("%q", o.stderr)
	}
}

// Without flags for other formats, no verb prints a line that a terminal of 80 columns must wrap.
func TestOutputFitsOnATerminal(t *testing.T) {
	testenv.OnRequest(t)
	t.Parallel()
	d := startDaemons(t, 2, daemon.ServerOptions{})[1]
	group := strings.Repeat("g", 32)
	d.start(t, "recv", group)
	d.awaitGroup(t, group)
	colors := regexp.MustCompile("\x1b\\[[0-9]*[a-zA-Z]|\r")
	for _, arg := range []string{
		"status", "members", "links", "groups", "clients", "stats", "stats " + group + " " + group, "ping -n 1", "top --once -i 10ms", "monitor -n 2 " + group,
		"send -g " + group[:30] + ",g x", "keys list", "replica status " + group, "config check --config " + exampleFile, "check --config " + exampleFile,
		"dump " + sampleCapture, "sim --seeds 1", "version", "restart", "help restart",
	} {
		person, programs := terminal(t)
		cmd := d.command(t, strings.Fields(arg)...)
		cmd.Stdout, cmd.Stderr = programs, programs
		if err := errors.Join(cmd.Start(), programs.Close()); err != nil {
			t.Fatal(err)
		}
		text, _ := io.ReadAll(person) // it ends with EIO when the program has closed the terminal
		cmd.Wait()
		wantNarrow(t, arg, colors.ReplaceAllString(string(text), ""))
	}
}
