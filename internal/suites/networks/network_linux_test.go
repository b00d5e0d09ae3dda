package networks

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"stampede/internal/lab"
	"stampede/internal/testkit/rig"
	"stampede/internal/testkit/testenv"
)

const hosts = 3 // the router, if there is one, is the next host of the lab

// network is a lab that is wired as a layout says.
type network struct {
	*layout
	lab *lab.Lab
	ip  int // version
}

// sysctls are set on all hosts, whatever the machine has.
var sysctls = map[string]string{
	// These are Debian's.
	"ipv4/conf/*/rp_filter":           "2",
	"ipv4/conf/*/promote_secondaries": "1",
	"ipv4/conf/*/arp_ignore":          "0",
	"ipv4/conf/*/arp_announce":        "0",
	// The subnets of a routed layout share a switch, so a redirect would bypass the router.
	"ipv4/conf/*/accept_redirects": "0",
	"ipv6/conf/*/accept_redirects": "0",
	// Addresses can be used at once.
	"ipv6/conf/*/accept_dad": "0",
}

func newNetwork(t *testing.T, l *layout, ip int) *network {
	ctx, cards, machines := t.Context(), 2, hosts
	if strings.Contains(l.host, "$cable") {
		cards = 4
	}
	if l.router != "" {
		machines++
	}
	n := &network{layout: l, lab: rig.Lab(t, machines, cards), ip: ip}
	if ip == 6 && !n.lab.Hosts[0].IPv6.IsValid() {
		testenv.Skip(t, "the kernel has no IPv6")
	}
	const clear = "address flush to 10.77.0.0/16\naddress flush to fd00:77::/32\n" // the addresses of the lab
	for i := range n.lab.Hosts {
		h := &n.lab.Hosts[i]
		testenv.Must(t, errors.Join(setSysctls(h, sysctls), setSysctls(h, l.sysctls), runIP(ctx, h, clear)))
		if l.oneSwitch {
			testenv.Must(t, h.Links[1].PlugInto(ctx, 1))
		}
	}
	for h := 1; h <= hosts; h++ {
		script := l.once + "\n" + l.host
		err := n.run(ctx, h, script)
		if err != nil && strings.Contains(err.Error(), "Unknown device type") { // a bridge without ports is as good as a dummy
			err = n.run(ctx, h, strings.Replace(script, "type dummy", "type bridge", 1))
		}
		testenv.Must(t, err)
	}
	if l.router != "" {
		router := &n.lab.Hosts[hosts]
		testenv.Must(t, setSysctls(router, map[string]string{"ipv[46]/conf/*/forwarding": "1"}))
		for h := 1; h <= hosts; h++ {
			testenv.Must(t, runIP(ctx, router, n.expand(l.router, h), fmt.Sprint("-", ip)))
		}
	}
	return n
}

// setSysctls sets the files below /proc/sys/net that match each pattern.
func setSysctls(h *lab.Host, values map[string]string) error {
	var errs []error
	err := h.Enter(func() {
		for pattern, value := range values {
			paths, _ := filepath.Glob("/proc/sys/net/" + pattern)
			for _, path := range paths {
				errs = append(errs, os.WriteFile(path, []byte(value), 0))
			}
		}
	})
	return errors.Join(append(errs, err)...)
}

func runIP(ctx context.Context, h *lab.Host, commands string, options ...string) error {
	cmd := h.Command(ctx, "ip", append(options, "-batch", "-")...)
	cmd.Stdin = strings.NewReader(commands)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("ip: %w: %s%s", err, out, commands)
	}
	return nil
}

// run runs a script of the layout on a host.
func (n *network) run(ctx context.Context, host int, script string) error {
	return runIP(ctx, &n.lab.Hosts[host-1], n.expand(script, host), fmt.Sprint("-", n.ip))
}

var ipv4 = regexp.MustCompile(`\b10\.(\d+)\.(\d+)\.(\d+)`)

// expand replaces the variables in a script. For IPv6, it also turns 10.a.b.c into fd00:a:b::c.
func (n *network) expand(script string, host int) (commands string) {
	for line := range strings.Lines(script + "\n") {
		for peer := 1; peer <= hosts; peer++ {
			if peer == host {
				continue
			}
			cable := fmt.Sprint("eth", host+peer-2) // each pair of hosts has a switch of its own
			commands += strings.NewReplacer("$h", fmt.Sprint(host), "$p", fmt.Sprint(peer), "$cable", cable).Replace(line)
			if !strings.Contains(line, "$p") && !strings.Contains(line, "$cable") {
				break
			}
		}
	}
	if n.ip == 6 {
		commands = ipv4.ReplaceAllString(commands, "fd00:$1:$2::$3")
		commands = strings.NewReplacer("/16", "/32", "/24", "/64", "/32", "/128").Replace(commands)
	}
	return commands
}

// address returns the address of a host on a link, both numbered from 1.
func (n *network) address(host, link int) netip.Addr {
	return netip.MustParseAddr(strings.TrimSpace(n.expand(n.addresses[link-1], host)))
}

// A path leads from a host's address on a link to that of another host on the same link.
type path struct{ from, to, link int }

func (p path) String() string { return fmt.Sprintf("link %d from %d to %d", p.link, p.from, p.to) }

func paths(links ...int) (all []path) {
	for _, link := range links {
		for from := 1; from <= hosts; from++ {
			for to := 1; to <= hosts; to++ {
				if from != to {
					all = append(all, path{from, to, link})
				}
			}
		}
	}
	return all
}

// probe returns the paths that work in both directions. It sends from plain UDP sockets, so the kernel alone routes.
func (n *network) probe(t *testing.T) map[path]bool {
	type end struct{ host, link int }
	const port = 9
	sockets := map[end]*net.UDPConn{}
	for host := 1; host <= hosts; host++ {
		testenv.Must(t, n.lab.Hosts[host-1].Enter(func() {
			for link := 1; link <= 2; link++ {
				// This fails if the host has lost the address.
				if c, err := net.ListenUDP("udp", net.UDPAddrFromAddrPort(netip.AddrPortFrom(n.address(host, link), port))); err == nil {
					sockets[end{host, link}] = c
				}
			}
		}))
	}
	for _, p := range paths(1, 2) {
		if c := sockets[end{p.from, p.link}]; c != nil {
			c.WriteToUDPAddrPort([]byte{byte(p.from)}, netip.AddrPortFrom(n.address(p.to, p.link), port)) // fails without a route
		}
	}
	time.Sleep(300 * time.Millisecond) // for ARP
	arrived := map[path]bool{}
	for at, c := range sockets {
		raw, err := c.SyscallConn()
		testenv.Must(t, err)
		testenv.Must(t, raw.Control(func(fd uintptr) {
			for from := make([]byte, 1); ; {
				if _, err := syscall.Read(int(fd), from); err != nil { // it does not block
					return
				}
				arrived[path{int(from[0]), at.host, at.link}] = true
			}
		}))
		c.Close()
	}
	works := map[path]bool{}
	for p := range arrived {
		if arrived[path{p.to, p.from, p.link}] {
			works[p] = true
		}
	}
	return works
}
