package worker

import (
	"errors"
	"fmt"
	"os"
	"runtime"
	"strconv"

	"golang.org/x/sys/unix"
)

// pin gives the process of a spinning host CPUs of its own: the one that Site.CPUs names, or an equal share of
// those that it may use. It does nothing if the host has a machine to itself, or if the hosts outnumber the CPUs.
// Pinning only the spinning thread would need runtime.LockOSThread, which makes every preemption a switch of threads.
func pin(a *Assignment) (cpus []int, err error) {
	s := &a.Plan
	var set unix.CPUSet
	if len(s.CPUs) > 0 {
		cpus = []int{s.CPUs[(a.Host-1)%len(s.CPUs)]}
	} else if !s.OwnMachine && unix.SchedGetaffinity(0, &set) == nil {
		share := set.Count() / s.Hosts
		for n := 0; len(cpus) < a.Host*share; n++ {
			if set.IsSet(n) {
				cpus = append(cpus, n)
			}
		}
		cpus = cpus[len(cpus)-share:]
	}
	if len(cpus) == 0 {
		return nil, nil
	}
	set.Zero()
	for _, n := range cpus {
		set.Set(n)
	}
	for range 2 { // a thread that was not pinned yet may have started another one
		threads, err := os.ReadDir("/proc/self/task")
		if err != nil {
			return nil, fmt.Errorf("pinning to CPUs %v: %w", cpus, err)
		}
		for _, thread := range threads {
			id, _ := strconv.Atoi(thread.Name())
			if err := unix.SchedSetaffinity(id, &set); err != nil && !errors.Is(err, unix.ESRCH) {
				return nil, fmt.Errorf("pinning to CPUs %v: %w", cpus, err)
			}
		}
	}
	runtime.GOMAXPROCS(len(cpus)) // the runtime would do so itself within a second, and stop the world during the run
	return cpus, nil
}
