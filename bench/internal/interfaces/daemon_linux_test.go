package interfaces

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"testing"
	"time"

	"stampede/internal/testkit/rig"
	"stampede/internal/testkit/testenv"
)

func BenchmarkDaemon(b *testing.B) {
	c := rig.Start(b, rig.Options{Lab: newLab(b)})
	node, err := exec.LookPath("node") // A host's own PATH would find the system's Node.js, which may be too old.
	testenv.Must(b, err)
	measure(b, "python", messageLoads, python(c.Hosts[1], "blocking"))
	measure(b, "asyncio", messageLoads, python(c.Hosts[1], "asyncio"))
	measure(b, "node", messageLoads, script(c.Hosts[1], node, "testdata/bursts.js"))
	measure(b, "recv-text", messageLoads, pipeline(c, "--json=false"))
	measure(b, "recv-raw", messageLoads, pipeline(c, "--raw"))
	measure(b, "recv-json", messageLoads, pipeline(c, "--json"))
}

const lastLine = "@zzz" // no label has a z

// pipeline returns a run in which send --lines floods on one host, and recv prints in the given format on another.
func pipeline(c *rig.Cluster, format string) func(*testing.B, load) float64 {
	return func(b *testing.B, l load) float64 {
		stampede, group := rig.Program(b), fmt.Sprint(time.Now().UnixNano())
		recv := c.Hosts[1].Command(stampede, "recv", "--hold", format, group)
		send := c.Hosts[0].Command(stampede, "send", "--lines", "--group", group)
		recv.Stderr, send.Stderr = os.Stderr, os.Stderr
		_, output := testenv.Pipes(b, recv)
		defer recv.Wait()
		defer recv.Process.Kill()
		_, err := c.Hosts[1].Output(stampede, "wait", group)
		testenv.Must(b, err)

		input, _ := testenv.Pipes(b, send)
		measuring, stop := context.WithCancel(b.Context())
		defer stop()
		sent := make(chan int, 1)
		go func() {
			n, err := writeLines(measuring, input, l)
			if err = errors.Join(err, input.Close(), send.Wait()); err != nil {
				recv.Process.Kill() // The reader would wait for the last line.
			}
			sent <- n
		}()

		r := &lineChecker{lines: bufio.NewReaderSize(output, 2<<20), want: l.payload()}
		rate, err := burstsPerSecond(func() error { return r.read(l.burst) })
		stop()
		for err == nil {
			err = r.read(l.burst)
		}
		if err != errLastLine {
			b.Fatal(err)
		}
		if n := <-sent; n != r.count {
			b.Fatalf("%d of %d messages have arrived", r.count, n)
		}
		return rate * float64(l.burst)
	}
}

// writeLines writes numbered lines until ctx ends, and then lastLine. It returns how many had a number.
func writeLines(ctx context.Context, w io.Writer, l load) (n int, err error) {
	lines := bytes.Repeat(append(l.payload(), '\n'), 1+(64<<10)/l.size)
	for ctx.Err() == nil {
		for at := 0; at < len(lines); at += l.size + 1 {
			label(lines[at:], n)
			n++
		}
		if _, err := w.Write(lines); err != nil {
			return n, err
		}
	}
	_, err = fmt.Fprintln(w, lastLine)
	return n, err
}

// A lineChecker checks that each line of recv has the next payload, whatever the format puts around it.
type lineChecker struct {
	lines *bufio.Reader
	want  []byte
	count int
}

var errLastLine = errors.New("the last line has arrived")

func (r *lineChecker) read(lines int) error {
	for range lines {
		line, err := r.lines.ReadSlice('\n')
		if err != nil {
			return fmt.Errorf("after %d messages: %w", r.count, err)
		}
		payload := line[max(0, bytes.IndexByte(line, '@')):]
		if !bytes.HasPrefix(payload, label(r.want, r.count)) {
			if bytes.HasPrefix(payload, []byte(lastLine)) {
				return errLastLine
			}
			return fmt.Errorf("line %d is %.200q, want the payload %.20q", r.count, line, r.want)
		}
		r.count++
	}
	return nil
}
