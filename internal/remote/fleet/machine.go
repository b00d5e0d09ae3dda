package fleet

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/cpu"

	"stampede/internal/files/input"
	"stampede/internal/remote/hosts"
)

// Machine is a machine on which an agent runs.
type Machine struct {
	*hosts.Machine
	Address   map[int]netip.Addr // the machine's addresses on the chosen network, by IP version (4 or 6)
	Interface string             // name of the machine's interface on the chosen network

	about about
	files map[string]string // remote path of each file that was copied to the machine, by its local path
}

// System describes the hardware and software of a machine.
type System struct {
	Kernel  string `json:"kernel"`
	Cores   int    `json:"cores"`
	RmemMax int    `json:"rmem_max"`      // largest socket receive buffer in bytes (sysctl net.core.rmem_max); 0 = unknown
	AES     bool   `json:"aes"`           // whether the CPU has instructions for AES-GCM
	Version string `json:"version"`       // Stampede's version
	CPU     string `json:"cpu,omitempty"` // model name; "" = not known
}

// ThisSystem describes the machine that the program runs on.
func ThisSystem(version string) System {
	setting := func(name string) string {
		text, _ := os.ReadFile("/proc/sys/" + name)
		return strings.TrimSpace(string(text))
	}
	s := System{Kernel: setting("kernel/osrelease"), Cores: runtime.NumCPU(), Version: version, CPU: cpuModel(),
		AES: cpu.X86.HasAES && cpu.X86.HasPCLMULQDQ || cpu.ARM64.HasAES && cpu.ARM64.HasPMULL}
	if s.Kernel == "" {
		s.Kernel = runtime.GOOS
	}
	s.RmemMax, _ = strconv.Atoi(setting("net/core/rmem_max"))
	return s
}

// cpuModel returns the name of the first CPU. Linux on ARM has only the numbers of its maker and model.
func cpuModel() (model string) {
	text, _ := os.ReadFile("/proc/cpuinfo")
	first, _, _ := strings.Cut(string(text), "\n\n")
	for line := range strings.Lines(first) {
		key, value, _ := strings.Cut(strings.TrimSpace(line), ":")
		switch key := strings.TrimSpace(key); key {
		case "model name":
			return strings.TrimSpace(value)
		case "CPU implementer", "CPU part":
			model += " " + key + value
		}
	}
	return strings.TrimSpace(model)
}

func (s System) String() string {
	return fmt.Sprintf("Stampede %s, kernel %s, %d cores, rmem_max %d", s.Version, s.Kernel, s.Cores, s.RmemMax)
}

// System returns the agent's description of the machine.
func (m *Machine) System() System { return m.about.System }

// about is what an agent says of its machine.
type about struct {
	System
	Addresses []interfaceAddress
	Cards     map[string]Card // by the name of the interface
}

type interfaceAddress struct {
	Interface string
	Prefix    netip.Prefix // IP address of the interface, with the prefix length of its network
}

// Attend runs the agent that starts processes on this machine. clock is the clock of those processes.
func Attend(ctx context.Context, in io.Reader, out io.Writer, version string, clock func() int64) error {
	me := about{System: ThisSystem(version), Cards: map[string]Card{}}
	links, err := net.Interfaces()
	if err != nil {
		return err
	}
	for _, l := range connectedFirst(links) {
		addresses, err := l.Addrs()
		if err != nil || l.Flags&net.FlagUp == 0 {
			continue // it has just gone
		}
		for _, a := range addresses {
			if p, err := netip.ParsePrefix(a.String()); err == nil && p.Addr().IsGlobalUnicast() {
				me.Addresses = append(me.Addresses, interfaceAddress{l.Name, p})
				me.Cards[l.Name] = readCard(l)
			}
		}
	}
	return hosts.Serve(ctx, in, out, me, clock)
}

// connectedFirst returns the interfaces that have a link, and then the others. Of two in one network, the first is used.
func connectedFirst(all []net.Interface) []net.Interface {
	return slices.SortedStableFunc(slices.Values(all), func(a, b net.Interface) int {
		return cmp.Compare(b.Flags&net.FlagRunning, a.Flags&net.FlagRunning)
	})
}

// File returns the path on the machine of a file that is on this one.
func (m *Machine) File(path string) (there string, err error) {
	if there, known := m.files[path]; known || path == "" {
		return there, nil
	}
	content, err := input.File(context.Background(), path, "file for a machine", 64<<20)
	if err != nil {
		return "", err
	}
	info, err := os.Stat(path)
	if err != nil {
		return "", err
	}
	if there, err = m.Keep(content, info.Mode().Perm()); err == nil {
		m.files[path] = there
	}
	return there, err
}
