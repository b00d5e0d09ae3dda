package evs

import (
	"fmt"
	"os"
	"runtime"
	"strconv"

	"golang.org/x/sys/unix"
)

// allowedCPUs returns the CPUs of the calling thread, and those of cpus to which the kernel lets it move. The
// inherited mask is no limit: it lacks the CPUs that isolcpus reserves for threads that ask for them.
func allowedCPUs(cpus []int) (allowed unix.CPUSet, err error) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	err = unix.SchedGetaffinity(0, &allowed)
	before := allowed
	for _, n := range cpus {
		if n >= 0 {
			allowed.Set(n)
		}
	}
	if err != nil || allowed == before {
		return allowed, os.NewSyscallError("sched_getaffinity", err)
	}
	if err := unix.SchedSetaffinity(0, &allowed); err != nil { // it silently leaves out the CPUs that it refuses
		return allowed, os.NewSyscallError("sched_setaffinity", err)
	}
	defer unix.SchedSetaffinity(0, &before)
	allowed.Zero() // the kernel fills only as much of the mask as the host has CPUs
	err = unix.SchedGetaffinity(0, &allowed)
	return allowed, os.NewSyscallError("sched_getaffinity", err)
}

// checkCPUs returns an error if the process may not use one of the CPUs.
func checkCPUs(cpus []int) error {
	if len(cpus) == 0 {
		return nil
	}
	allowed, err := allowedCPUs(cpus)
	if err != nil {
		return err
	}
	for _, n := range cpus {
		if n >= 0 && allowed.IsSet(n) {
			continue
		}
		if _, err := os.Stat("/sys/devices/system/cpu/cpu" + strconv.Itoa(n)); n < 0 || os.IsNotExist(err) {
			return fmt.Errorf("there is no CPU %d", n)
		}
		return fmt.Errorf("this process may not use CPU %d: it is offline, or outside the cpuset of the process", n)
	}
	return nil
}

// pin locks the goroutine to its thread, and the thread to the CPUs, until unpin is
// called. Without CPUs it does nothing.
func pin(cpus []int) (unpin func(), err error) {
	if len(cpus) == 0 {
		return func() {}, nil
	}
	runtime.LockOSThread()
	var before, set unix.CPUSet
	if err := unix.SchedGetaffinity(0, &before); err != nil {
		runtime.UnlockOSThread()
		return nil, invalid("Config.Socket.CPUs", "sched_getaffinity: %w", err)
	}
	for _, n := range cpus {
		set.Set(n)
	}
	if err := unix.SchedSetaffinity(0, &set); err != nil {
		runtime.UnlockOSThread()
		return nil, invalid("Config.Socket.CPUs", "sched_setaffinity: %w", err)
	}
	return func() {
		if unix.SchedSetaffinity(0, &before) == nil {
			runtime.UnlockOSThread()
		} // otherwise the thread ends with the goroutine
	}, nil
}
