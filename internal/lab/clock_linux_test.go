package lab

import (
	"bufio"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"
	"time"

	"stampede/internal/testkit/testenv"
)

// beClock makes this binary, started by a test, tell the time whenever it reads a line.
const beClock = "LAB_TEST_CLOCK"

func clockMain() {
	start := time.Now()
	for in := bufio.NewScanner(os.Stdin); in.Scan(); {
		fmt.Println(time.Now().Unix(), time.Since(start) > time.Minute || time.Since(start) < 0)
	}
}

// A program has the clock of its host from its start on. Its monotonic clock stays right.
func TestClock(t *testing.T) {
	testenv.Real(t)
	testenv.NeedLab(t)
	l := newLab(t, 1)
	var c Clock
	c.Set(time.Hour)
	cmd := l.Hosts[0].Launcher().Command(os.Args[0])
	cmd.Env = append(os.Environ(), beClock+"=1")
	in, err := cmd.StdinPipe()
	must(t, err)
	out, err := cmd.StdoutPipe()
	must(t, err)
	err = c.Start(cmd)
	if errors.Is(err, ErrUnsupported) {
		testenv.Skip(t, "needs amd64")
	}
	must(t, err)
	answers := bufio.NewScanner(out)
	for _, ahead := range []time.Duration{time.Hour, -time.Hour, 0, -3 * time.Second} {
		c.Set(ahead)
		begin := time.Now().Add(ahead).Unix()
		fmt.Fprintln(in)
		if !answers.Scan() {
			t.Fatal("no answer")
		}
		seconds, jumped, _ := strings.Cut(answers.Text(), " ")
		if at, _ := strconv.ParseInt(seconds, 10, 64); at < begin || at > time.Now().Add(ahead).Unix() || jumped != "false" {
			t.Errorf("%v ahead: %q", ahead, answers.Text())
		}
	}
	in.Close()
	must(t, cmd.Wait())
	c.Set(0) // nothing is left of the process
	if err := c.Start(exec.Command(l.Hosts[0].Launcher()[0], "netns", "exec", "none", "true")); err == nil {
		t.Error("started on a host that does not exist")
	}
}
