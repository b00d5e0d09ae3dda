package bench

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"stampede/bench/internal/worker"
)

// machineTime is the CPU time of a machine by kind, summed over all its CPUs, in ns.
type machineTime struct {
	busy    int64 // ns that all CPUs together spent in user mode, in the kernel and in interrupts
	softirq int64
	stolen  int64 // ns of CPU time that the hypervisor withheld from the machine
	total   int64
	// excess is total less the time that has really passed. Most kernels measure idle time, but only sample busy time at
	// each tick, so they overcount a periodic load that is in phase with the tick.
	excess int64
}

// readMachine reads the first line of /proc/stat (proc(5)). The result is zero where
// there is none.
func readMachine() machineTime {
	text, _ := os.ReadFile("/proc/stat")
	line, _, _ := strings.Cut(string(text), "\n")
	m := parseStat(line)
	m.excess = m.total - worker.Now()*int64(strings.Count(string(text), "\ncpu"))
	return m
}

func parseStat(line string) machineTime {
	const tick = 10_000_000 // ns in one clock tick of /proc/stat: USER_HZ is 100 on every architecture
	fields := strings.Fields(line)
	if len(fields) < 9 || fields[0] != "cpu" {
		return machineTime{}
	}
	var t [8]int64 // CPU time in ns, in the order of /proc/stat: user, nice, system, idle, iowait, irq, softirq, steal
	for i := range t {
		n, err := strconv.ParseInt(fields[1+i], 10, 64)
		if err != nil {
			return machineTime{}
		}
		t[i] = n * tick
	}
	busy := t[0] + t[1] + t[2] + t[5] + t[6]
	return machineTime{busy: busy, softirq: t[6], stolen: t[7], total: busy + t[3] + t[4] + t[7]}
}

// watchMachine reads the machine's time at both ends of the measured time and sends
// the difference.
func watchMachine(t *worker.Schedule, read func() machineTime) <-chan machineTime {
	done := make(chan machineTime, 1)
	warm, end := t.Warm, t.End
	go func() {
		time.Sleep(time.Duration(warm - worker.Now()))
		from := read()
		time.Sleep(time.Duration(end - worker.Now()))
		to := read()
		done <- machineTime{to.busy - from.busy, to.softirq - from.softirq, to.stolen - from.stolen, to.total - from.total, to.excess - from.excess}
	}()
	return done
}

// The sources from which the CPU time of all hosts is read. In a lab it is the whole
// machine's CPU time, other programs included.
const (
	cpuMachine   = "/proc/stat"
	cpuProcesses = "getrusage and softirq"
)

// spent returns the CPU time of all hosts, given that their processes used own ns and
// the whole machine used m. Some kernels charge the softirqs of the network to the
// process that they interrupt, others do not. So own + softirq may count them twice, and
// is limited to the time for which the machine was busy.
func (m machineTime) spent(own int64, inLab bool) (ns int64, source string) {
	switch {
	case m.busy == 0:
		return own, cpuProcesses
	case inLab:
		return m.busy, cpuMachine
	}
	return max(own, min(own+m.softirq, m.busy)), cpuProcesses
}

// shortage says why the hosts lacked CPU time, or returns "" without evidence. They used own ns of the machine's time m,
// and waited for a CPU for waitPercent of the time. Waiting alone is no evidence: hosts that share cores wait for each other.
// If they are crowded, they do so even while a CPU is idle, because one message wakes them all.
func (m machineTime) shortage(own int64, waitPercent float64, crowded bool) string {
	percent := func(ns int64) float64 { return 100 * ratio(float64(ns), float64(m.total)) }
	waited := fmt.Sprintf("lacked CPU time: hosts waited %.0f %% of the time", waitPercent)
	switch others := percent(m.busy - max(0, m.excess) - m.softirq - own); {
	case waitPercent >= 5 && others >= 20:
		return fmt.Sprintf("%s, other programs used %.0f %%", waited, others)
	case percent(m.stolen) >= 10:
		return fmt.Sprintf("lacked CPU time: the hypervisor withheld %.0f %% of it", percent(m.stolen))
	case !crowded && waitPercent >= 25 && m.total > 0 && percent(m.busy) < 50:
		return waited + ", though CPUs were idle"
	}
	return ""
}
