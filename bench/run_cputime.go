package bench

import (
	"fmt"
	"os"
	"strings"
	"time"

	"stampede/bench/internal/worker"
	"stampede/internal/remote/fleet"
)

// machineTime is the CPU time that machines had in an interval, by kind, in ns. It is summed over all their CPUs, and
// is zero if it is not known.
type machineTime struct {
	busy    int64 // time spent in user mode, in the kernel and in interrupts
	softirq int64
	stolen  int64 // withheld by the hypervisor
	total   int64
}

// tick is the resolution of /proc/stat and /proc/uptime, in ns. USER_HZ is 100 on every architecture.
const tick = 10_000_000

// cpuReading has the counters of a machine at one time, in ns. It is zero if the machine has none.
type cpuReading struct {
	at                    int64
	uncertainty           int64 // largest error of at
	cpus                  int64
	sampledBusy           int64 // time in user mode, in the kernel and in interrupts, as sampled at each tick
	idle, softirq, stolen int64
}

// readCPUs reads the counters of this machine.
func readCPUs() cpuReading {
	before := worker.Now()
	text, _ := os.ReadFile("/proc/stat") // only Linux has it
	return parseStat(string(text), before, worker.Now())
}

// readRemoteCPUs reads the counters of another machine. It takes the time from that machine's uptime, because during a
// flood the output of the command can arrive long after the counters were read.
func readRemoteCPUs(m *fleet.Machine) cpuReading {
	text, _ := m.Output("cat", "/proc/uptime", "/proc/stat") // after an error, the parsing below fails
	uptime, stat, _ := strings.Cut(string(text), "\n")
	var seconds float64
	if _, err := fmt.Sscan(uptime, &seconds); err != nil {
		return cpuReading{}
	}
	at := int64(seconds * 1e9)
	return parseStat(stat, at, at+tick)
}

// parseStat parses the text of /proc/stat (proc_stat(5)), which was read at some time from earliest to latest.
func parseStat(text string, earliest, latest int64) cpuReading {
	var user, nice, system, idle, iowait, irq, softirq, steal int64
	_, err := fmt.Sscanf(text, "cpu %d %d %d %d %d %d %d %d", &user, &nice, &system, &idle, &iowait, &irq, &softirq, &steal)
	if err != nil || idle == 0 { // some sandboxes show only zeros
		return cpuReading{}
	}
	return cpuReading{
		at: (earliest + latest) / 2, uncertainty: (latest - earliest) / 2,
		cpus: int64(strings.Count(text, "\ncpu")), sampledBusy: (user + nice + system + irq + softirq) * tick,
		idle: (idle + iowait) * tick, softirq: softirq * tick, stolen: steal * tick,
	}
}

// timeBetween returns the CPU time of all machines together between two readings. from and to have one for each machine.
//
// Busy time is computed as the total less idle and stolen time, because most kernels measure these two exactly, and only
// sample the other counters at each tick. Some kernels sample short idle times, too. That is why worker.Schedule keeps the
// senders out of phase with the tick.
//
// An error in the time of a reading enters the total once for each CPU: with 128 CPUs, an error of one tick becomes 1.28 s.
// So the result is the sampled busy time, clamped to the range that this error leaves for the computed one.
func timeBetween(from, to []cpuReading) (sum machineTime) {
	for i, a := range from {
		b := to[i]
		if a.cpus == 0 || a.cpus != b.cpus {
			return machineTime{}
		}
		total := (b.at - a.at) * a.cpus
		stolen := b.stolen - a.stolen
		sum.total += total
		sum.stolen += stolen
		notIdle := total - stolen - (b.idle - a.idle)
		uncertainty := (a.uncertainty + b.uncertainty) * a.cpus
		sampled := b.sampledBusy - a.sampledBusy
		sum.busy += max(0, notIdle-uncertainty, min(sampled, notIdle+uncertainty))
		sum.softirq += b.softirq - a.softirq
	}
	return sum
}

// watchMachines reads the machines' counters at both ends of the measured time, and sends the difference.
func watchMachines(t *worker.Schedule, read func() []cpuReading) <-chan machineTime {
	done := make(chan machineTime, 1)
	warm, end := t.Warm, t.End
	go func() {
		time.Sleep(time.Duration(warm - worker.Now()))
		from := read()
		time.Sleep(time.Duration(end - worker.Now()))
		done <- timeBetween(from, read())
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
	case m.total == 0:
		return own, cpuProcesses
	case inLab:
		return max(own, m.busy), cpuMachine
	}
	return max(own, min(own+m.softirq, m.busy)), cpuProcesses
}

// shortage says why the hosts lacked CPU time, or returns "" without evidence. They used own ns of the machine's time m,
// and waited for a CPU for waitPercent of the time. Waiting alone is no evidence: hosts that share cores wait for each other.
// If they are crowded, they do so even while a CPU is idle, because one message wakes them all.
func (m machineTime) shortage(own int64, waitPercent float64, crowded bool) string {
	percent := func(ns int64) float64 { return 100 * ratio(float64(ns), float64(m.total)) }
	waited := fmt.Sprintf("lacked CPU time: hosts waited %.0f %% of the time", waitPercent)
	switch others := percent(m.busy - m.softirq - own); {
	case waitPercent >= 5 && others >= 20:
		return fmt.Sprintf("%s, other programs used %.0f %%", waited, others)
	case percent(m.stolen) >= 10:
		return fmt.Sprintf("lacked CPU time: the hypervisor withheld %.0f %% of it", percent(m.stolen))
	case !crowded && waitPercent >= 25 && m.total > 0 && percent(m.busy) < 50:
		return waited + ", though CPUs were idle"
	}
	return ""
}
