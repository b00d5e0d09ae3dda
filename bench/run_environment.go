package bench

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"runtime"
	"strings"

	"stampede/internal/lab"
	"stampede/internal/lab/fleet"
	"stampede/internal/text/printable"
)

// Environment is what figures depend on besides the scenario.
type Environment struct {
	Kernel  string `json:"kernel"`
	Cores   int    `json:"cores"`
	RmemMax int    `json:"rmem_max"` // net.core.rmem_max: limit of a socket's receive buffer, in bytes; 0 = not known
	AES     bool   `json:"aes"`      // whether the CPU has AES instructions, without which encryption is slow
	Version string `json:"version"`
}

func newEnvironment(version string) Environment { return Environment(fleet.ThisSystem(version)) }

// fileText returns the text of a file, or "" if there is none.
func fileText(path string) string {
	text, _ := os.ReadFile(path)
	return strings.TrimSpace(string(text))
}

// Machine describes this machine in a line: processor, cores, kernel, Go.
func Machine() string {
	e := newEnvironment("")
	return fmt.Sprintf("%s, %d cores, kernel %s, %s", procValue("/proc/cpuinfo", "model name"), e.Cores, e.Kernel, runtime.Version())
}

// procValue returns the value of the first line of a file that begins with a name.
func procValue(path, name string) string {
	for line := range strings.Lines(fileText(path)) {
		if key, value, ok := strings.Cut(line, ":"); ok && strings.TrimSpace(key) == name {
			return strings.TrimSpace(value)
		}
	}
	return "not known"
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
