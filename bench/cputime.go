package bench

import (
	"os"
	"strconv"
	"strings"
	"time"
)

// machineTime is what all CPUs together have done, in ns.
type machineTime struct {
	busy    int64 // everything but waiting
	softirq int64
}

// readMachine reads the first line of /proc/stat (proc(5)). The result is zero where
// there is none.
func readMachine() machineTime {
	text, _ := os.ReadFile("/proc/stat")
	line, _, _ := strings.Cut(string(text), "\n")
	return parseStat(line)
}

func parseStat(line string) machineTime {
	const tick = 10_000_000 // USER_HZ is 100 on every architecture
	fields := strings.Fields(line)
	if len(fields) < 8 || fields[0] != "cpu" {
		return machineTime{}
	}
	var t [7]int64 // user nice system idle iowait irq softirq
	for i := range t {
		n, err := strconv.ParseInt(fields[1+i], 10, 64)
		if err != nil {
			return machineTime{}
		}
		t[i] = n * tick
	}
	return machineTime{busy: t[0] + t[1] + t[2] + t[5] + t[6], softirq: t[6]}
}

// watchMachine reads the machine's time at both ends of the measured time and sends
// the difference.
func watchMachine(t *schedule, read func() machineTime) <-chan machineTime {
	done := make(chan machineTime, 1)
	warm, end := t.Warm, t.End
	go func() {
		time.Sleep(time.Duration(warm - now()))
		from := read()
		time.Sleep(time.Duration(end - now()))
		to := read()
		done <- machineTime{to.busy - from.busy, to.softirq - from.softirq}
	}()
	return done
}

// Where the processor time of all hosts comes from. In a lab it is all that the
// machine did, other programs included.
const (
	cpuMachine   = "/proc/stat"
	cpuProcesses = "getrusage and softirq"
)

// spent returns the processor time of hosts that used own ns themselves while the
// machine did m. Some kernels book the softirqs of the network on the process that
// they interrupt, others do not: own + softirq may count them twice, but the sum is
// never more than the machine was busy.
func (m machineTime) spent(own int64, inLab bool) (ns int64, source string) {
	switch {
	case m.busy == 0:
		return own, cpuProcesses
	case inLab:
		return m.busy, cpuMachine
	}
	return max(own, min(own+m.softirq, m.busy)), cpuProcesses
}
