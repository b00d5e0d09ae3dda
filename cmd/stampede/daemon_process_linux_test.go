package main

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"stampede/internal/testkit/testenv"
)

// startAsCorosync starts a daemon with a corosync.conf, through a command if there is one, and returns its folder in /proc.
func startAsCorosync(t *testing.T, system string, through ...string) (w *watched, proc string) {
	dir, port := t.TempDir(), testenv.FreePorts(t, "127.0.0.1", 1)[0].Port()
	text := fmt.Sprintf("totem {;version: 2;cluster_name: c%d;interface {;mcastport: %[1]d;};};system {;%s;};"+
		"nodelist {;node {;nodeid: 1;ring0_addr: 127.0.0.1;};}", port, system)
	testenv.Must(t, os.WriteFile(dir+"/conf", []byte(strings.ReplaceAll(text, ";", "\n")), 0o600))
	cmd := program(t, "daemon", "--corosync-conf", dir+"/conf", "--id", "1", "--daemon-socket", dir+"/s")
	if through != nil {
		cmd.Path, cmd.Args = "/usr/bin/env", append(append([]string{"env"}, through...), cmd.Args...)
	}
	w = watch(t, cmd)
	w.await(t, "msg=ready")
	return w, fmt.Sprint("/proc/", cmd.Process.Pid)
}

func TestDaemonTakesTheNameOfCorosync(t *testing.T) {
	t.Parallel()
	_, proc := startAsCorosync(t, "sched_rr: no")
	for file, want := range map[string]string{"/comm": "corosync\n", "/cmdline": "corosync\x00daemon\x00"} {
		if got, err := os.ReadFile(proc + file); !strings.HasPrefix(string(got), want) {
			t.Errorf("%s: %q, %v", file, got, err)
		}
	}
}

func TestDaemonSetsItsPriorityAndLocksItsMemory(t *testing.T) {
	testenv.NeedRoot(t)
	t.Parallel()
	w, proc := startAsCorosync(t, "sched_rr: no;priority: 19")
	threads, _ := filepath.Glob(proc + "/task/*/stat")
	for _, path := range threads {
		if stat, err := os.ReadFile(path); err == nil && strings.Fields(string(stat))[18] != "19" {
			t.Errorf("the nice value in %s", stat)
		}
	}
	if strings.Contains(w.log.String(), "cannot lock the memory") && unix.Mlockall(unix.MCL_CURRENT|unix.MCL_ONFAULT) != nil {
		t.Skip("this machine lets root lock no memory")
	}
	if status, _ := os.ReadFile(proc + "/status"); len(threads) < 2 || !regexp.MustCompile(`VmLck:\s*[1-9]`).Match(status) {
		t.Errorf("%d threads: %s\n%s", len(threads), status, &w.log)
	}
}

func TestDaemonGoesOnWithoutPriorityAndLocking(t *testing.T) {
	testenv.NeedRoot(t)
	testenv.NeedCommand(t, "setpriv")
	t.Parallel()
	w, _ := startAsCorosync(t, "", "prlimit", "--memlock=8388608", "--nice=0", "setpriv", "--bounding-set=-sys_nice,-ipc_lock")
	wantParts(t, w.log.String(), "cannot set the priority", "cannot lock the memory")
}
