package compat

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"stampede/internal/testkit/rig"
	"stampede/internal/testkit/testenv"
)

// testData writes so much with the released example kv that its directory has a snapshot and a log. The same program
// with the present packages finds everything in this directory. After it has written more, so does the last release.
func (r *release) testData(t *testing.T) {
	dir := t.TempDir()
	older, _ := r.buildKV(t)
	newer, data := filepath.Join(dir, "newer"), filepath.Join(dir, "data")
	output(t, r.root, "go", "build", "-ldflags=-s", "-o", newer, r.overlay(t, func(path string) bool { return strings.HasPrefix(path, "examples/") }), "./examples/kv")
	run := func(program string) (*rig.Process, *bufio.ReadWriter) {
		p := start(t, program, "-id", "1", "-voters", "1", "-data", data, "-bind", "127.0.0.1:0", "-listen", "127.0.0.1:0",
			"-timeout", "5m")
		c := dialKV(t, p)
		return p, bufio.NewReadWriter(bufio.NewReader(c), bufio.NewWriter(c))
	}
	value := func(i int) []byte { return bytes.Repeat([]byte{byte('a' + i%26)}, 1_000_000) }
	wants := func(client *bufio.ReadWriter, answer string) {
		t.Helper()
		testenv.Must(t, client.Flush())
		got := make([]byte, len(answer))
		if _, err := io.ReadFull(client, got); err != nil || string(got) != answer {
			t.Fatalf("%.100q, %v, want %.100q", got, err, answer)
		}
	}

	replica, client := run(older)
	n := 0
	set := func() {
		fmt.Fprintf(client, "*3\r\n$3\r\nSET\r\n$3\r\n%03d\r\n$1000000\r\n%s\r\n", n, value(n))
		wants(client, "+OK\r\n")
		n++
	}
	for snapshots := []string(nil); len(snapshots) == 0; { // it is taken after 64 MB
		set()
		snapshots, _ = filepath.Glob(filepath.Join(data, "snapshot-*[0-9]"))
	}
	set() // this one is in the log
	restart := func(program string) {
		replica.Stop(t, os.Kill)
		replica, client = run(program)
		for i := range n {
			fmt.Fprintf(client, "*2\r\n$3\r\nGET\r\n$3\r\n%03d\r\n", i)
			wants(client, fmt.Sprintf("$1000000\r\n%s\r\n", value(i)))
		}
	}
	if log := output(t, "", r.newer, "replica", "log", data, "--uncommitted"); !strings.Contains(log, string(value(n-1))) {
		t.Errorf("replica log lacks the last value: %.200s", log)
	}
	restart(newer)
	if r.next == nil {
		set()
		restart(older)
	}
}
