package main

import (
	"cmp"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strconv"

	"golang.org/x/sys/unix"
)

// takeCorosyncName gives the process the name by which pcs, crmsh and scripts look for the daemon. pidof compares
// the first argument, which only exec can replace, so the program may start again. pgrep and killall compare comm.
func takeCorosyncName() error {
	const name = "corosync"
	if filepath.Base(os.Args[0]) != name {
		return os.NewSyscallError("exec", unix.Exec("/proc/self/exe", slices.Concat([]string{name}, os.Args[1:]), os.Environ()))
	}
	return os.WriteFile("/proc/self/comm", []byte(name), 0)
}

// protectProcess keeps the other programs of a busy host from stalling the daemon. nice is 0 to keep the priority.
//
// On a host that is short of memory, page faults can stop the daemon until the others exclude it, so its memory is locked.
// It gets no real-time priority: such a thread would take its core from everything else while it spins, and Go's runtime
// has a thread for each core.
func protectProcess(nice int, logger *slog.Logger) {
	if err := setNice(nice); err != nil {
		logger.Warn("cannot set the priority, so this host may be excluded when it is busy: run the daemon with CAP_SYS_NICE", "error", err)
	}
	if err := lockMemory(); err != nil {
		logger.Warn("cannot lock the memory, so this host may be excluded when it swaps: run the daemon with CAP_IPC_LOCK", "error", err)
	}
}

// setNice sets the nice value of each thread. Later threads inherit it.
func setNice(nice int) error {
	for done, count := map[int]bool{}, -1; nice != 0 && count != len(done); { // until no thread has started meanwhile
		count = len(done)
		threads, err := os.ReadDir("/proc/self/task")
		if err != nil {
			return err
		}
		for _, thread := range threads {
			id, _ := strconv.Atoi(thread.Name())
			if err := unix.Setpriority(unix.PRIO_PROCESS, id, nice); err != nil && err != unix.ESRCH {
				return err
			}
			done[id] = true
		}
	}
	return nil
}

// lockMemory keeps the program's file in memory, and each other page from its first use on. Most of the
// memory that the daemon reserves is never used.
func lockMemory() error {
	// Under a finite limit an allocation would fail later, and end the daemon. With 0, mlockall fails now, unless the
	// process has CAP_IPC_LOCK, and so no limit applies.
	var limit unix.Rlimit
	if unix.Getrlimit(unix.RLIMIT_MEMLOCK, &limit) != nil || limit.Cur != unix.RLIM_INFINITY {
		none := unix.Rlimit{Max: limit.Max}
		if err := unix.Setrlimit(unix.RLIMIT_MEMLOCK, &none); err != nil {
			return err
		}
		defer unix.Setrlimit(unix.RLIMIT_MEMLOCK, &limit)
	}
	f, err := os.Open("/proc/self/exe")
	if err != nil {
		return err
	}
	defer f.Close()
	info, err := f.Stat()
	if err := cmp.Or(err, unix.Mlockall(unix.MCL_CURRENT|unix.MCL_FUTURE|unix.MCL_ONFAULT)); err != nil {
		return err
	}
	program, err := unix.Mmap(int(f.Fd()), 0, int(info.Size()), unix.PROT_READ, unix.MAP_SHARED)
	if err != nil {
		return err
	}
	return unix.Mlock(program) // a change of the members runs code that was not needed before
}
