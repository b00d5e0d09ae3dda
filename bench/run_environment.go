package bench

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os/exec"
	"runtime"
	"strings"

	"stampede/internal/lab"
	"stampede/internal/remote/fleet"
	"stampede/internal/text/printable"
)

// Environment is what figures depend on besides the scenario.
type Environment struct {
	Kernel  string `json:"kernel"`
	Cores   int    `json:"cores"`
	RmemMax int    `json:"rmem_max"` // net.core.rmem_max: limit of a socket's receive buffer, in bytes; 0 = not known
	AES     bool   `json:"aes"`      // whether the CPU has AES instructions, without which encryption is slow
	Version string `json:"version"`
	CPU     string `json:"cpu,omitempty"` // model name; "" = not known
}

// Card is the network interface that a machine uses in a run.
type Card struct {
	Interface string `json:"interface"`
	PCI       string `json:"pci,omitempty"` // vendor and device, as lspci -n shows them
	Driver    string `json:"driver,omitempty"`
	Mbps      uint64 `json:"mbit_per_s,omitempty"` // speed of the link; 0 = not known
	MTU       int    `json:"mtu"`
}

// hardware describes the machine of a host in a line. card may be nil.
func hardware(e *Environment, card *Card) string {
	text := fmt.Sprintf("%s, %d cores, kernel %s", cmp.Or(e.CPU, "unknown CPU"), e.Cores, e.Kernel)
	if card != nil {
		text += "; " + fleet.Card(*card).String()
	}
	return text
}

// writeMachines describes the machines, with one entry for all that are alike.
func writeMachines(w io.Writer, machines []*fleet.Machine) {
	about := func(m *fleet.Machine) string { return hardware(new(Environment(m.System())), new(Card(m.Card()))) }
	for _, alike := range groupBy(machines, about) {
		names := distinct(alike, func(m *fleet.Machine) string { return m.Name })
		writeWrapped(w, "", strings.Join(names, ", ")+": "+about(alike[0]))
	}
}

func newEnvironment(version string) Environment { return Environment(fleet.ThisSystem(version)) }

// Machine describes this machine in a line: processor, cores, kernel, Go.
func Machine() string {
	return hardware(new(newEnvironment("")), nil) + ", " + runtime.Version()
}

// environment prints what figures depend on, for the network interface $1.
const environment = `row() { printf '%-9s %s\n' "$1" "$2"; }
row commit "$(git rev-parse HEAD) $(git status --porcelain --untracked-files=no | grep -q . && echo with changes)"
row kernel "$(uname -srm)"
row processor "$(sed -n '/^model name/ { s/.*: //p; q }' /proc/cpuinfo)"
row cores "$(nproc)"
row memory "$(sed -n 's/^MemTotal: *//p' /proc/meminfo)"
for limit in rmem_max wmem_max; do row $limit "$(cat /proc/sys/net/core/$limit)"; done
! command -v corosync >/dev/null || row corosync "$(corosync -v | sed -n "1s/.*'\(.*\)'.*/\1/p")"
! command -v etcd >/dev/null || row etcd "$(etcd --version | sed -n '1s/.*: //p')"
row mtu "$(cat /sys/class/net/$1/mtu) ($1)"
printf '\noffloads of %s:\n' "$1"
ethtool -k "$1" | grep -v ': off \[fixed\]'
true`

// describe writes what figures depend on, with the network interface of each machine, of a lab, or of
// loopback.
func describe(ctx context.Context, w io.Writer, version string, inLab bool, machines []*fleet.Machine) error {
	fmt.Fprintf(w, "%-9s %s\n%-9s %s\n%-9s %s\n", "command", printable.Command(), "stampede", version, "go", runtime.Version())
	for _, m := range machines {
		text, err := m.Output("sh", "-c", environment, "sh", m.Interface)
		if err != nil {
			return err
		}
		fmt.Fprintf(w, "\n%s, %v\n%s", m.Name, m.Address[4], text)
	}
	if machines != nil {
		return nil
	}
	cmd := exec.CommandContext(ctx, "sh", "-c", environment, "sh", "lo")
	if inLab {
		l, err := lab.New(ctx, 1)
		if err != nil {
			return err
		}
		defer l.Close()
		cmd = l.Hosts[0].Command(ctx, "sh", "-c", environment, "sh", lab.Interface)
	}
	cmd.Stdout, cmd.Stderr = w, w // what is missing is part of the environment too
	return cmd.Run()
}
