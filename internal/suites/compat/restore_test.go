package compat

import (
	"bufio"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"stampede/internal/testkit/rig"
	"stampede/internal/testkit/testenv"
)

// ask returns the first line of a host's reply to a command of kv.
func (h *serviceHost) ask(t *testing.T, command string) string {
	t.Helper()
	c := dialKV(t, h.process)
	defer c.Close()
	fmt.Fprint(c, command, "\r\n")
	reply, err := bufio.NewReader(c).ReadString('\n')
	testenv.Must(t, err)
	return strings.TrimSpace(reply)
}

// wantCount waits until a host answers, and requires a value of the counter.
func (h *serviceHost) wantCount(t *testing.T, want int) {
	t.Helper()
	var reply string
	rig.Until(t, "the replica answers", func() bool {
		reply = h.ask(t, "INCRBY n 0")
		return strings.HasPrefix(reply, ":")
	})
	if reply != fmt.Sprint(":", want) {
		t.Fatalf("the counter at %s is %s, want %d", h.address, reply, want)
	}
}

// increment raises the counter to a value, and waits until all hosts have it.
func increment(t *testing.T, hosts []*serviceHost, to int) {
	t.Helper()
	hosts[0].wantCount(t, to-1)
	hosts[0].ask(t, "INCR n")
	for _, h := range hosts {
		h.wantCount(t, to)
	}
}

// testMemory upgrades a released kv that runs in memory host by host, and nothing is lost.
func (r *release) testMemory(t *testing.T) {
	older, newer := r.buildKV(t)
	hosts := newServiceHosts(t, 3, "-voters", "1,2,3", "-in-memory", "-detect", "20s", "-timeout", "5m")
	for _, h := range hosts {
		h.dir = ""
		h.start(t, older)
	}
	increment(t, hosts, 1)
	for i, h := range hosts {
		h.stop(t)
		h.start(t, newer)
		increment(t, hosts, 2+i)
	}
}

// testRestore restores the backup of three released voters at a host with the present program: first by mistake, which
// must leave the other two alone, and then for good, with released replicas that join.
func (r *release) testRestore(t *testing.T) {
	older, newer := r.buildKV(t)
	dir := t.TempDir()
	backup, socket := filepath.Join(dir, "backup"), filepath.Join(dir, "socket")
	hosts := newServiceHosts(t, 3, "-detect", "20s", "-timeout", "5m")
	for _, h := range hosts {
		h.start(t, older, "-voters", "1,2,3")
	}
	increment(t, hosts, 1)
	first, others := hosts[0], hosts[1:]
	first.stop(t)
	output(t, "", r.older, "replica", "backup", first.dir, backup)
	increment(t, others, 2)
	testenv.Must(t, os.RemoveAll(first.dir))
	output(t, "", r.newer, "replica", "restore", backup, first.dir, "--id", "1", "--yes")
	first.start(t, newer)
	<-first.process.Ended
	increment(t, others, 3)

	for _, h := range others {
		h.stop(t)
		testenv.Must(t, os.RemoveAll(h.dir))
	}
	first.start(t, newer, "-socket", socket)
	for _, h := range others {
		h.start(t, older)
	}
	first.process.Await(t, `(waits for its voters)`)
	output(t, "", r.newer, "replica", "voters", "kv", "1", "2", "3", "--socket", socket, "--timeout", "5m")
	increment(t, hosts, 2)
}
