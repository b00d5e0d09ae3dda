package lab

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
)

// namespaces is where ip keeps the names of network namespaces.
const namespaces = "/var/run/netns/"

// reap removes namespaces. Its arguments are the path of ip and their names. It kills what runs in them,
// since a process keeps its namespace alive. The name goes first, so that a command that is just starting
// fails instead of entering after the search. The search is repeated until it finds no new process,
// because one can fork before it is killed.
const reap = `ip=$1; shift
for name in "$@"; do (
	exec 3<"` + namespaces + `$name"
	"$ip" netns del "$name"
	killed=' ' before=
	while [ "$killed" != "$before" ]; do
		before=$killed
		for process in /proc/[0-9]*; do
			[ "$process/ns/net" -ef /proc/self/fd/3 ] || continue
			pid=${process#/proc/}
			case $killed in *" $pid "*) continue; esac
			kill -9 "$pid"
			killed="$killed$pid "
		done
	done
) 2>/dev/null; done
true`

// reaper waits for the end of its standard input before it reaps. It ignores signals that are
// meant for the lab's maker.
const reaper = "trap '' INT TERM HUP; cat >/dev/null\n" + reap

// startReaper starts the process that removes the lab. It waits until Close, or the end of
// this process, closes the pipe that it reads.
func (l *Lab) startReaper() error {
	l.reaper = exec.Command("sh", append([]string{"-c", reaper, namePrefix + "reaper", l.ip}, l.names...)...)
	l.reaper.Stderr = os.Stderr
	l.reaper.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	alive, err := l.reaper.StdinPipe()
	if err != nil {
		return fmt.Errorf("lab: reaper: %w", err)
	}
	l.alive = alive
	if err := l.reaper.Start(); err != nil {
		return fmt.Errorf("lab: reaper: %w", err)
	}
	return nil
}

// Close kills what still runs on the hosts and removes the lab. It returns when all is gone.
// Closing again does nothing.
func (l *Lab) Close() error {
	if l.reaper == nil {
		return nil
	}
	l.alive.Close()
	err := l.reaper.Wait()
	l.reaper = nil
	for _, name := range l.names {
		if _, stat := os.Lstat(namespaces + name); stat == nil {
			err = errors.Join(err, errors.New("namespace "+name+" is still there"))
		}
	}
	if err != nil {
		return fmt.Errorf("lab: removing: %w", err)
	}
	return nil
}

// removeStale removes the labs whose maker is dead.
func removeStale(ip string) error {
	paths, err := filepath.Glob(namespaces + namePrefix + "*")
	if err != nil {
		return err
	}
	var stale []string
	for _, path := range paths {
		name := filepath.Base(path)
		if pid, ok := maker(name); ok && errors.Is(syscall.Kill(pid, 0), syscall.ESRCH) {
			stale = append(stale, name)
		}
	}
	if len(stale) == 0 {
		return nil
	}
	out, err := exec.Command("sh", append([]string{"-c", reap, namePrefix + "reaper", ip}, stale...)...).CombinedOutput()
	if err != nil {
		return fmt.Errorf("lab: removing stale labs: %w: %s", err, strings.TrimSpace(string(out)))
	}
	return nil
}
