//go:build !386 && !arm

package main

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"stampede/evs/replica/client"
	"stampede/internal/testkit/testenv"
)

// BenchmarkRestart loads a single voter by commands. Then it kills it just after a command, and measures the time from
// its start to the next result. The files are in the page cache, as they are after a real kill.
func BenchmarkRestart(b *testing.B) {
	for _, megabytes := range []int{100, 1000} {
		b.Run(fmt.Sprint(megabytes, "MB"), func(b *testing.B) { benchmarkRestart(b, megabytes) })
	}
}

func benchmarkRestart(b *testing.B, megabytes int) {
	dir, monitor := b.TempDir(), freeAddress(b)
	p := startService(b, []string{dir}, "-http", monitor)[0]
	metric := func(name string) float64 {
		r, err := http.Get("http://" + monitor + "/metrics")
		testenv.Must(b, err)
		return figure(b, r.Body, "stampede_replica_"+name)
	}
	rows, command := megabytes*125, "insert "+strings.Repeat("x", 8000)
	load(p, rows, func(int) string { return command })
	var times, written, read []float64
	insert := func() {
		id := p.send("insert x")
		if rows++; id != fmt.Sprintln(rows) {
			b.Fatalf("row %d gets the id %s", rows, id)
		}
	}
	for unfinished := []string{""}; len(unfinished) > 0; { // an interrupted snapshot would be repeated
		insert() // it begins a snapshot that is due
		time.Sleep(1500 * time.Millisecond)
		unfinished, _ = filepath.Glob(dir + "/snapshot-[0-9]*.new")
	}
	for b.Loop() {
		insert()
		kill(p)
		began := time.Now()
		for p.start(); !ready(monitor) && time.Since(began) < time.Minute; { // a client would try less often
			time.Sleep(2 * time.Millisecond)
		}
		insert()
		times = append(times, time.Since(began).Seconds()*1000)
		time.Sleep(1200 * time.Millisecond) // until after the first commit
		written, read = append(written, p.figure("io", "write_bytes")), append(read, p.figure("io", "rchar"))
		if metric("restores_total") > 0 {
			b.Fatal("the replica has restored a snapshot")
		}
	}
	slices.Sort(times)
	for unit, value := range map[string]float64{
		"ns/op": 0, "ms-median": times[len(times)/2], "ms-min": times[0], "ms-max": slices.Max(times),
		"MB-written": slices.Max(written) / 1e6, "MB-read": slices.Max(read) / 1e6, "MB-log": metric("log_bytes") / 1e6,
	} {
		b.ReportMetric(value, unit)
	}
}

func TestManyEventsLeaveTheCheckpointShort(t *testing.T) {
	testenv.Real(t)
	dir := t.TempDir()
	p := startService(t, []string{dir})[0]
	const events = keepBytes / 4
	load(p, 2*events, func(i int) string { return fmt.Sprint([]string{"insert ", "delete "}[i%2], i/2+1) })
	testenv.Must(t, p.cmd.Process.Signal(os.Interrupt))
	testenv.Must(t, p.cmd.Wait())
	defer p.start() // the cleanup expects a running replica
	m := newTable(dir)
	defer m.close()
	if checkpoint, err := m.Recover(); m.meta.LastID != events || len(checkpoint) > keepBytes*3/2 {
		t.Errorf("after %d rows, the checkpoint has %d bytes: %v", m.meta.LastID, len(checkpoint), err)
	}
}

// load sends n commands, and waits for their results.
func load(p *process, n int, command func(i int) string) {
	ctx := p.t.Context()
	c, err := client.Connect(ctx, optionsFor(p))
	testenv.Must(p.t, err)
	defer c.Close()
	const window = 500
	for i := range n + window {
		if i < n {
			_, err = c.Send(ctx, []byte(command(i)))
		}
		if err == nil && i >= window {
			_, err = c.Receive(ctx)
		}
		testenv.Must(p.t, err)
	}
}

func ready(monitor string) bool {
	r, err := http.Get("http://" + monitor + "/readyz")
	return err == nil && r.Body.Close() == nil && r.StatusCode == http.StatusOK
}

// figure returns a number from one of the process's files in /proc.
func (p *process) figure(file, name string) float64 {
	f, err := os.Open(fmt.Sprintf("/proc/%d/%s", p.cmd.Process.Pid, file))
	testenv.Must(p.t, err)
	return figure(p.t, f, name)
}

// figure returns the number in the line that begins with name, and closes r.
func figure(t testing.TB, r io.ReadCloser, name string) float64 {
	defer r.Close()
	text, err := io.ReadAll(r)
	match := regexp.MustCompile(`(?m)^` + name + `\S*\s+(\S+)`).FindSubmatch(text)
	if match == nil {
		t.Fatalf("no %s in %s: %v", name, text, err)
	}
	value, err := strconv.ParseFloat(string(match[1]), 64)
	testenv.Must(t, err)
	return value
}
