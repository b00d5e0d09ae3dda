// Package lab makes hosts for tests: network namespaces, each with an interface on one or several
// bridges. The bridges have a namespace of their own, so that the lab cannot be reached from the
// machine's own network.
//
//	namespace <name>-0          namespace <name>-1, <name>-2, …
//	┌──────────────────┐        ┌────────────────────────────────┐
//	│ bridge ── veth 1 ┼────────┼ eth0  10.77.0.1  fd00:77::1    │  MTU 1500
//	│        └─ veth 2 ┼──…     │ lo    127.0.0.1                │
//	└──────────────────┘        └────────────────────────────────┘
//
// With several links each has a bridge of its own: link 2 is eth1, 10.77.1.1 and fd00:77:0:1::1.
//
// Hosts can be separated from each other, lose packets and be taken off the network, on all links or on one.
//
// A lab needs Linux, root and the command ip of iproute2, and for faults nft of nftables.
//
// A lab is removed when the process that made it ends, however it ends: a reaper, which is a
// process in a session of its own, waits for the end of its standard input and then removes
// the namespaces. If the reaper is killed too, the next New removes them.
package lab

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"os/exec"
	"strconv"
	"strings"

	"stampede/internal/remote/hosts"
)

// Interface is the name of the interface of a host's first link.
const Interface = "eth0"

// MTU is the size in bytes of the largest IP packet on the hosts' links.
const MTU = 1500

// MaxHosts is the largest number of hosts: there are no more addresses.
const MaxHosts = 250

// ErrUnsupported is wrapped by the error of New where no lab can be made.
var ErrUnsupported = errors.New("no lab can be made here")

// Lab is a bridge for each link, and the hosts on them.
type Lab struct {
	Hosts []Host

	ip     string // path of the command ip of iproute2
	names  []string
	reaper *exec.Cmd
	alive  io.Closer // standard input of the cleanup process; closing it makes that process remove the namespaces
}

// Host is one network namespace.
type Host struct {
	Namespace string
	IPv4      netip.Addr // the host's IPv4 address on its first network
	IPv6      netip.Addr // the host's IPv6 address on its first network; invalid if the kernel has no IPv6
	Links     []Link

	lab *Lab
}

// New makes a lab whose hosts have one link. See NewWithLinks.
func New(ctx context.Context, hosts int) (*Lab, error) { return NewWithLinks(ctx, hosts, 1) }

// Launcher runs commands on the host. Only their network is the host's; the file
// system is the machine's.
func (h *Host) Launcher() hosts.Launcher {
	return hosts.Launcher{h.lab.ip, "netns", "exec", h.Namespace}
}

// Command returns a command that runs on the host when it is started, and is killed
// when ctx ends.
func (h *Host) Command(ctx context.Context, name string, arg ...string) *exec.Cmd {
	return exec.CommandContext(ctx, h.lab.ip, append([]string{"netns", "exec", h.Namespace, name}, arg...)...)
}

// Addresses returns the address of each host on the first link, of IP version 4 or 6, with a port that no other
// program uses there. The next port is free too.
func (l *Lab) Addresses(ip int) (all []netip.AddrPort, err error) {
	const port = 7400
	for _, h := range l.Hosts {
		address := h.IPv4
		if ip == 6 {
			address = h.IPv6
		}
		if !address.IsValid() {
			return nil, errors.New("ip 6: the kernel has no IPv6")
		}
		all = append(all, netip.AddrPortFrom(address, port))
	}
	return all, nil
}

// CutTrains makes the kernel cut trains of datagrams (GSO) into packets before they leave a host. Otherwise a veth
// link carries a train as one packet, which no cable does.
func (l *Lab) CutTrains(ctx context.Context) error {
	for _, h := range l.Hosts {
		var commands []string
		for _, k := range h.Links {
			commands = append(commands, "link set "+k.Interface+" gso_max_segs 1")
		}
		if err := l.run(ctx, h.Namespace, commands...); err != nil {
			return err
		}
	}
	return nil
}

// RejoinTrains makes the hosts join arriving packets into trains again (GRO), as the drivers of real cards do. It
// needs the command ethtool.
func (l *Lab) RejoinTrains(ctx context.Context) error {
	for _, h := range l.Hosts {
		for _, k := range h.Links {
			// A veth interface joins only packets from a peer that cannot send trains of TCP.
			for _, c := range [][4]string{{k.onHost(), k.Interface, "gro", "on"}, {k.onBridge(), k.port(), "tso", "off"}} {
				out, err := exec.CommandContext(ctx, l.ip, "netns", "exec", c[0], "ethtool", "-K", c[1], c[2], c[3]).CombinedOutput()
				if err != nil {
					return fmt.Errorf("lab: ethtool -K %s (Debian package ethtool): %w: %s",
						strings.Join(c[1:], " "), err, strings.TrimSpace(string(out)))
				}
			}
		}
	}
	return nil
}

// namePrefix begins the names of all namespaces of labs. The maker's process id, the number
// of the lab and of the host follow.
const namePrefix = "stampede-"

func namespace(pid, lab, host int) string {
	return fmt.Sprintf("%s%d-%d-%d", namePrefix, pid, lab, host)
}

// maker returns the process id in the name of a lab's namespace.
func maker(name string) (pid int, ok bool) {
	var lab, host int
	n, err := fmt.Sscanf(name, namePrefix+"%d-%d-%d", &pid, &lab, &host)
	return pid, err == nil && n == 3 && name == namespace(pid, lab, host)
}

// run runs commands of ip in a namespace, or in that of this process if namespace is "", until one fails. One process
// runs them all, because starting it costs more than most commands.
func (l *Lab) run(ctx context.Context, namespace string, commands ...string) error {
	var options []string
	if namespace != "" {
		options = []string{"-n", namespace}
	}
	cmd := exec.CommandContext(ctx, l.ip, append(options, "-batch", "-")...)
	cmd.Stdin = strings.NewReader(strings.Join(commands, "\n") + "\n")
	out, err := cmd.CombinedOutput()
	if err == nil {
		return nil
	}
	reason, number, _ := strings.Cut(string(out), "Command failed -:")
	if n, _ := strconv.Atoi(strings.TrimSpace(number)); n >= 1 && n <= len(commands) {
		commands = commands[n-1 : n]
	}
	return fmt.Errorf("lab: ip %.200s: %w: %s", strings.Join(append(options, strings.Join(commands, "; ")), " "), err, strings.TrimSpace(reason))
}
