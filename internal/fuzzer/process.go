package fuzzer

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// effort is the time that a process and its descendants have spent. It leaves out the time in which they waited for
// a CPU, so it is the same on a busy machine. Without Linux's /proc, all time counts as idle.
type effort struct{ cpu, idle time.Duration }

func (e effort) exceeds(limit effort) bool { return e.cpu > limit.cpu || e.idle > limit.idle }

const pollInterval = 50 * time.Millisecond

var errHang = errors.New("the process hangs")

// runWithin runs a Go program, and returns errHang if it exceeds the limit.
func runWithin(c *exec.Cmd, limit effort) error {
	return supervise(c, func(spent effort) bool { return spent.exceeds(limit) })
}

// supervise runs a Go program, and calls hangs at short intervals. If that returns true, the program prints its
// stacks and ends, and supervise returns errHang. Descendants of the program end with it.
func supervise(c *exec.Cmd, hangs func(spent effort) bool) error {
	if err := c.Start(); err != nil {
		return err
	}
	exit := make(chan error)
	go func() { exit <- c.Wait() }()
	tree := processTree{}
	defer tree.kill()
	var spent effort
	for {
		select {
		case err := <-exit:
			return err
		case <-time.After(pollInterval):
		}
		cpu, runnable := tree.measure(c.Process.Pid)
		if spent.cpu = max(spent.cpu, cpu); !runnable {
			spent.idle += pollInterval
		}
		if hangs(spent) {
			if c.Process.Signal(syscall.SIGQUIT) != nil {
				c.Process.Kill()
			}
			<-exit
			return errHang
		}
	}
}

// processTree has the processes that were seen, by id. A handle stays with its process when the id is used again.
type processTree map[int]*os.Process

// measure returns the CPU time of a process and its descendants, and whether one of them runs or waits for a CPU.
func (tree processTree) measure(pid int) (cpu time.Duration, runnable bool) {
	threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*", pid))
	if threads != nil && tree[pid] == nil {
		tree[pid], _ = os.FindProcess(pid) // it cannot fail on Unix
	}
	for _, thread := range threads {
		stat, _ := os.ReadFile(thread + "/stat") // empty if the thread has just ended
		if fields := strings.Fields(string(stat[bytes.LastIndexByte(stat, ')')+1:])); len(fields) > 12 {
			user, _ := strconv.Atoi(fields[11])
			system, _ := strconv.Atoi(fields[12])
			cpu += time.Duration(user+system) * 10 * time.Millisecond
			runnable = runnable || fields[0] == "R"
		}
		children, _ := os.ReadFile(thread + "/children")
		for child := range strings.FieldsSeq(string(children)) {
			id, _ := strconv.Atoi(child)
			c, r := tree.measure(id)
			cpu, runnable = cpu+c, runnable || r
		}
	}
	return cpu, runnable
}

func (tree processTree) kill() {
	for _, p := range tree {
		p.Kill()
		p.Release()
	}
}
