// Package doctor checks whether a machine suits a processor: what it found, how good that
// is, what to change, and what the change would bring.
//
// Look reads a Machine from /proc, /sys and the driver of the network card. Judge compares
// it with what the processor needs, and reads nothing, so that tests can judge machines
// that do not exist. Limits, cores and cgroups are those of this process; a service may
// have others.
package doctor

import (
	"cmp"
	"io"
	"io/fs"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"stampede/internal/kernel/netif"
	"stampede/internal/kernel/udpstat"
	"stampede/sock"
)

// Need is what the processor needs.
type Need struct {
	WindowBytes int           // evs.Limits.WindowBytes
	Detect      time.Duration // evs.Config.FailureTimeout
	Wait        sock.WaitMode
	Multicast   bool
}

// Socket is a socket that was opened with the settings of the processor.
type Socket struct {
	Info         sock.Info
	Degradations []sock.Degradation
	Err          error // why it could not be opened; Info is zero then
	Host         error // why no other host can reach it, from CheckHost
}

// Machine is what was read. A zero field is unknown, unless its comment says otherwise.
type Machine struct {
	Kernel Kernel
	Cores  Cores
	Memory Memory
	Card   Card
}

// Kernel has settings and counters of the kernel.
type Kernel struct {
	Release string

	ReceiveMax, SendMax int // net.core.rmem_max, wmem_max: bytes
	Budget, BudgetUs    int // net.core.netdev_budget: packets and µs of one softirq
	Backlog             int // net.core.netdev_max_backlog: packets for each core
	BusyPoll, BusyRead  int // net.core.busy_poll, busy_read: µs, 0 = off

	// Since the machine was started, for all processes.
	BacklogDrops, Squeezes uint64 // packets; softirqs that ended with work left
	Softirqs               uint64 // packets that softirqs received
	udpstat.Counters
}

// Cores is the processor time that this process can have.
type Cores struct {
	Usable     int     // cores of the affinity mask
	GOMAXPROCS int     // goroutines at once
	Quota      float64 // cores that the strictest cgroup allows, 0 = no limit
	Period     time.Duration
	QuotaFile  string // file with that limit
	Throttled  uint64 // periods in which the limit was reached

	Clock    string   // clocksource in use
	Clocks   []string // available ones
	Governor []string // of cpufreq, each once
}

// Memory has the kinds and limits of memory.
type Memory struct {
	HugePages string // transparent huge pages: always, madvise, never
	Locked    string // RLIMIT_MEMLOCK: bytes, or "unlimited"
}

// Card is the network interface.
type Card struct {
	Name          string
	Port          string   // the first card below a bond, VLAN or bridge; "" = the interface itself
	Ports         []string // all cards below it, or the interface itself
	MTU           int      // bytes
	Mbps          int      // 0 for virtual cards
	Physical      bool     // there is a device behind it
	Queues        int      // for receiving
	ReverseFilter int      // net.ipv4.conf rp_filter, 1 = strict
	FlushTimeout  int      // gro_flush_timeout: ns

	NIC sock.NIC // the ring and the interrupts of Port; a socket knows only those of the interface itself

	Queue netif.Queue // for sending; zero if there is none

	// The Linux bridge that it belongs to, or is.
	Bridge   string
	Snooping bool // it forwards multicast only to ports that have asked for it
	Querier  bool // it asks the ports

	Features map[string]Feature // by the names of ethtool -k; nil if the driver does not tell
}

// port returns the interface whose driver and offloads count.
func (c *Card) port() string { return cmp.Or(c.Port, c.Name) }

// Feature is an offload of a card.
type Feature struct {
	Active bool
	Fixed  bool // it cannot be changed
}

// files reads files of /proc and /sys. What does not exist or is not valid reads as zero.
type files struct{ root fs.FS }

func (f files) text(name string) string {
	file, err := f.root.Open(name)
	if err != nil {
		return ""
	}
	defer file.Close()
	b, _ := io.ReadAll(io.LimitReader(file, 64<<10))
	return strings.TrimSpace(string(b))
}

func (f files) number(name string) int {
	n, err := strconv.Atoi(f.text(name))
	if err != nil {
		return 0
	}
	return max(n, 0)
}

func (f files) exists(name string) bool {
	_, err := fs.Stat(f.root, name)
	return err == nil
}

// field returns a word of the first line that begins with a prefix, counted after it.
func (f files) field(name, prefix string, index int) string {
	for line := range strings.Lines(f.text(name)) {
		if rest, ok := strings.CutPrefix(line, prefix); ok {
			if words := strings.Fields(rest); index < len(words) {
				return words[index]
			}
		}
	}
	return ""
}

func (f files) read(device string) *Machine {
	m := &Machine{Kernel: f.kernel(), Cores: f.cores(), Card: f.card(device)}
	_, pages, _ := strings.Cut(f.text("sys/kernel/mm/transparent_hugepage/enabled"), "[") // always [madvise] never
	if chosen, _, ok := strings.Cut(pages, "]"); ok {
		m.Memory.HugePages = chosen
	}
	m.Memory.Locked = f.field("proc/self/limits", "Max locked memory", 0)
	return m
}

func (f files) kernel() (k Kernel) {
	k.Release = f.text("proc/sys/kernel/osrelease")
	sysctl := func(name string) int { return f.number("proc/sys/net/core/" + name) }
	k.ReceiveMax, k.SendMax = sysctl("rmem_max"), sysctl("wmem_max")
	k.Budget, k.BudgetUs, k.Backlog = sysctl("netdev_budget"), sysctl("netdev_budget_usecs"), sysctl("netdev_max_backlog")
	k.BusyPoll, k.BusyRead = sysctl("busy_poll"), sysctl("busy_read")
	// A line for each core, hexadecimal: received, dropped because the backlog was full,
	// ended by the budget (net/core/net-procfs.c).
	for line := range strings.Lines(f.text("proc/net/softnet_stat")) {
		words := strings.Fields(line)
		for i, to := range []*uint64{&k.Softirqs, &k.BacklogDrops, &k.Squeezes} {
			if i < len(words) {
				n, _ := strconv.ParseUint(words[i], 16, 64)
				*to += n
			}
		}
	}
	for _, name := range []string{udpstat.File4, udpstat.File6} {
		c, _ := udpstat.Parse(f.text("proc/net/" + name))
		k.Received += c.Received
		k.BufferErrors += c.BufferErrors
		k.ChecksumErrors += c.ChecksumErrors
	}
	return k
}

func (f files) cores() (c Cores) {
	const clock = "sys/devices/system/clocksource/clocksource0/"
	c.Clock = f.text(clock + "current_clocksource")
	c.Clocks = strings.Fields(f.text(clock + "available_clocksource"))
	governors, _ := fs.Glob(f.root, "sys/devices/system/cpu/cpu*/cpufreq/scaling_governor")
	for _, name := range governors {
		if g := f.text(name); g != "" && !slices.Contains(c.Governor, g) {
			c.Governor = append(c.Governor, g)
		}
	}
	f.quota(&c)
	return c
}

// quota finds the strictest limit among the cgroups of this process and those above them.
// In a container the path in /proc may not be mounted; the root of the mount is the
// container's group then.
func (f files) quota(c *Cores) {
	for line := range strings.Lines(f.text("proc/self/cgroup")) {
		parts := strings.SplitN(strings.TrimSpace(line), ":", 3) // id, controllers, path
		if len(parts) < 3 {
			continue
		}
		var mounts []string
		switch controllers := parts[1]; {
		case parts[0] == "0" && controllers == "": // version 2
			mounts = []string{"sys/fs/cgroup", "sys/fs/cgroup/unified"}
		case slices.Contains(strings.Split(controllers, ","), "cpu"):
			mounts = []string{"sys/fs/cgroup/cpu", "sys/fs/cgroup/" + controllers}
		}
		for _, mount := range mounts {
			for dir := path.Join("/", parts[2]); ; dir = path.Dir(dir) {
				f.limit(c, path.Join(mount, dir))
				if dir == "/" {
					break
				}
			}
		}
	}
}

// limit reads the limit of one cgroup, of version 1 or 2.
func (f files) limit(c *Cores, dir string) {
	file := dir + "/cpu.max" // "max 100000" or "150000 100000", µs
	quota, _ := strconv.Atoi(f.field(file, "", 0))
	period, _ := strconv.Atoi(f.field(file, "", 1))
	if !f.exists(file) {
		file = dir + "/cpu.cfs_quota_us" // -1 is no limit
		quota, period = f.number(file), f.number(dir+"/cpu.cfs_period_us")
	}
	if quota <= 0 || period <= 0 {
		return
	}
	if cores := float64(quota) / float64(period); c.Quota == 0 || cores < c.Quota {
		c.Quota, c.Period, c.QuotaFile = cores, time.Duration(period)*time.Microsecond, "/"+file
		c.Throttled, _ = strconv.ParseUint(f.field(dir+"/cpu.stat", "nr_throttled", 0), 10, 64)
	}
}

func (f files) card(device string) (c Card) {
	dir := path.Join("sys/class/net", device)
	all, _ := fs.Sub(f.root, "sys/class/net") // it fails only for an invalid path
	interfaces := netif.Tree{FS: all}
	c = Card{Name: device, MTU: f.number(dir + "/mtu"), Mbps: int(interfaces.Mbps(device))}
	c.Ports = interfaces.Ports(device)
	if ports := c.Ports; len(ports) > 0 && ports[0] != device {
		linked := slices.IndexFunc(ports, func(port string) bool { return interfaces.Text(port, "carrier") != "0" })
		c.Port = ports[max(0, linked)]
	}
	queues, _ := fs.Glob(all, path.Join(c.port(), "queues/rx-*"))
	c.Physical, c.Queues, c.FlushTimeout = interfaces.Physical(c.port()), len(queues), int(interfaces.Number(c.port(), "gro_flush_timeout"))
	c.ReverseFilter = max(f.number("proc/sys/net/ipv4/conf/all/rp_filter"),
		f.number(path.Join("proc/sys/net/ipv4/conf", device, "rp_filter"))) // the kernel uses the larger one
	for _, bridge := range []string{dir, dir + "/master"} {
		if f.exists(bridge + "/bridge/multicast_snooping") {
			c.Bridge = f.field(bridge+"/uevent", "INTERFACE=", 0)
			c.Snooping = f.number(bridge+"/bridge/multicast_snooping") != 0
			c.Querier = f.number(bridge+"/bridge/multicast_querier") != 0
		}
	}
	return c
}
