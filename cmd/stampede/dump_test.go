package main

import (
	"bufio"
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"stampede/internal/testkit/testenv"
)

const sampleCapture = "../../wire/wireshark/sample.pcap"

func TestDump(t *testing.T) {
	key := filepath.Join(t.TempDir(), "other.key")
	succeeds(t, "keygen", key)
	for _, c := range []struct {
		arg    []string
		lines  int
		stdout []string
		stderr []string
	}{
		{nil, 47, []string{"10.77.0.2:5501 > 239.192.7.1:5500  ack from 2, 160 bytes", " no_key: stream from 2"},
			[]string{"11 datagrams are encrypted: --key decrypts them\n", "left out: 1 UDP datagrams of other protocols\n"}},
		{[]string{"--key", key}, 47, []string{"(not opened: it was encrypted with key c8508d71, and this is key ["}, nil},
		{[]string{"--fields"}, 0, []string{" 24      shares\n", "   least_released       45 "}, nil},
	} {
		o := run(t, append([]string{"dump", sampleCapture}, c.arg...)...)
		if lines := strings.Count(o.stdout, "\n"); o.status != 0 || c.lines > 0 && lines != c.lines {
			t.Errorf("%v: status %d, %d lines\n%s", c.arg, o.status, lines, o.stderr)
		}
		for _, want := range c.stdout {
			if !strings.Contains(o.stdout, want) {
				t.Errorf("%v: %q is missing in\n%s", c.arg, want, o.stdout)
			}
		}
		for _, want := range c.stderr {
			if !strings.Contains(o.stderr, want) {
				t.Errorf("%v: %q is missing in %s", c.arg, want, o.stderr)
			}
		}
	}
}

func TestDumpAsJSON(t *testing.T) {
	o := run(t, "dump", "--json", sampleCapture)
	kinds := map[int]int{}
	for line := range strings.Lines(o.stdout) {
		var d struct {
			Time, From, To, Verdict string
			Sealed                  bool
			Fields                  struct{ Header struct{ Kind int } }
		}
		if err := json.Unmarshal([]byte(line), &d); err != nil || d.Time == "" || d.To != "239.192.7.1:5500" || d.Sealed != (d.Verdict == "no_key") {
			t.Errorf("%v: %s", err, line)
		}
		kinds[d.Fields.Header.Kind]++
	}
	if o.status != 0 || len(kinds) != 16 {
		t.Errorf("status %d, kinds %v", o.status, kinds)
	}
}

// The seeds of a corpus are files that dump reads again.
func TestDumpWritesACorpus(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "a", "b")
	o := run(t, "dump", "--corpus", dir, sampleCapture)
	seeds, _ := filepath.Glob(filepath.Join(dir, "*"))
	if o.status != 0 || o.stdout != "" || len(seeds) < 15 || len(seeds) > 30 || !strings.Contains(o.stderr, " seeds of 47 datagrams are in ") {
		t.Fatalf("%d seeds, %+v", len(seeds), o)
	}
	if info, err := os.Stat(seeds[0]); err != nil || info.Mode() != 0o600 {
		t.Errorf("%s: %v, %v", seeds[0], info, err)
	}
	if o := run(t, append([]string{"dump"}, seeds...)...); o.status != 0 || strings.Count(o.stdout, "\n") != len(seeds) || o.stderr != "" {
		t.Errorf("%+v", o)
	}
}

// Wireshark finds the same datagrams in the file of --write as dump does in the input.
func TestWiresharkReadsAWrittenCapture(t *testing.T) {
	testenv.NotShort(t)
	o := run(t, "dump", "--write", "-", sampleCapture)
	tshark := testenv.Tshark(t, "../../wire/wireshark/stampede.lua", []byte(o.stdout), "-Y", "stampede.header.sender && !stampede.invalid")
	shown, err := tshark.Output()
	want := strings.Count(run(t, "dump", sampleCapture).stdout, "\n")
	if got := strings.Count(string(shown), "\n"); err != nil || o.status != 0 || got != want {
		t.Errorf("%d of %d datagrams: %v\n%s%s", got, want, err, shown, o.stderr)
	}
}

// What cannot be read is reported, and the rest is printed.
func TestDumpOfDamagedInput(t *testing.T) {
	whole, err := os.ReadFile(sampleCapture)
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	cut := testenv.TempFile(t, "cut.pcap", whole[:len(whole)/2])
	text := testenv.TempFile(t, "text", "0102\nnews\n0304\n")
	for _, c := range []struct {
		arg            []string
		status         int
		stdout, stderr string
	}{
		{[]string{cut, text}, 1, "short: 2 bytes 0304\n", "cut.pcap: the file ends within packet "},
		{[]string{text}, 1, "short: 2 bytes 0102\nshort: 2 bytes 0304\n", "text: line 2: this is neither a capture (pcap, pcapng) nor hexadecimal digits"},
		{[]string{filepath.Join(dir, "none")}, 1, "", "no such file"},
		{[]string{dir}, 1, "", "is a directory"},
		{[]string{"--live", "lo", text}, 2, "", "name either files or --live"},
		{[]string{"--live", "none"}, 1, "", "interface none: "},
		{[]string{"--key", text, text}, 1, "", "--key: "},
		{[]string{"--json", "--fields", text}, 2, "", "choose one of --fields, --json, --corpus and --write"},
		{[]string{"--write", text, text}, 2, "", "is also the input"},
		{[]string{"--raw", text}, 2, "", "--raw without --corpus"},
		{[]string{"--socket", dir, text}, 2, "", "--socket without --key"},
	} {
		o := run(t, append([]string{"dump"}, c.arg...)...)
		if o.status != c.status || !strings.Contains(o.stdout, c.stdout) || !strings.Contains(o.stderr, c.stderr) || strings.Count(o.stderr, "stampede: ") != 1 {
			t.Errorf("%v: %+v", c.arg, o)
		}
	}
}

// What a pipe carries is shown while it goes on.
func TestDumpOfPipe(t *testing.T) {
	file, err := os.ReadFile(sampleCapture)
	if err != nil {
		t.Fatal(err)
	}
	cmd := program(t, "dump")
	in, out := testenv.Pipes(t, cmd)
	if _, err := in.Write(file); err != nil {
		t.Fatal(err)
	}
	lines := bufio.NewScanner(out)
	for n := range 38 {
		if !lines.Scan() {
			t.Fatalf("%d lines", n)
		}
	}
	in.Close()
	if err := cmd.Wait(); err != nil {
		t.Error(err)
	}
}
