package testenv

import (
	"bufio"
	"io"
	"os/exec"
	"strings"
	"testing"
)

// Output runs a command, and returns its standard output. If the command fails, the test ends and shows both outputs.
func Output(t testing.TB, cmd *exec.Cmd) string {
	t.Helper()
	cmd.Stderr = new(strings.Builder)
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s%s", cmd, err, out, cmd.Stderr)
	}
	return string(out)
}

// Pipes starts a command, and returns its standard input and output.
func Pipes(t testing.TB, cmd *exec.Cmd) (io.WriteCloser, *bufio.Reader) {
	t.Helper()
	in, err := cmd.StdinPipe()
	Must(t, err)
	out, err := cmd.StdoutPipe()
	Must(t, err)
	Must(t, cmd.Start())
	return in, bufio.NewReader(out)
}
