package lab

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

var labs atomic.Int32 // number of labs that this process has created; makes the names of their namespaces unique

// NewWithLinks makes a lab with a number of hosts and links. First it removes labs whose maker is dead.
// If ctx ends before the lab is complete, the lab is removed. Later the end of ctx has no effect.
func NewWithLinks(ctx context.Context, hosts, links int) (*Lab, error) {
	if links < 1 || links > MaxLinks {
		return nil, fmt.Errorf("lab: %d links, not 1 to %d", links, MaxLinks)
	}
	if hosts < 1 || hosts > MaxHosts {
		return nil, fmt.Errorf("lab: %d hosts, not 1 to %d", hosts, MaxHosts)
	}
	if os.Geteuid() != 0 {
		return nil, fmt.Errorf("lab: %w: network namespaces need root", ErrUnsupported)
	}
	ip, err := lookIP()
	if err != nil {
		return nil, err
	}
	if err := removeStale(ip); err != nil {
		return nil, err
	}
	l := &Lab{ip: ip}
	id := int(labs.Add(1))
	for n := range hosts + 1 {
		l.names = append(l.names, namespace(os.Getpid(), id, n))
	}
	if err := l.startReaper(); err != nil {
		return nil, err
	}
	if err := l.build(ctx, hosts, links); err != nil {
		l.Close()
		return nil, err
	}
	return l, nil
}

// lookIP finds the command ip, also for users whose PATH lacks sbin.
func lookIP() (string, error) {
	for _, name := range []string{"ip", "/usr/sbin/ip", "/sbin/ip"} {
		if path, err := exec.LookPath(name); err == nil {
			return path, nil
		}
	}
	return "", fmt.Errorf("lab: %w: the command ip is missing (Debian package iproute2)", ErrUnsupported)
}

func (l *Lab) build(ctx context.Context, hosts, links int) error {
	var onMachine, onBridges []string
	for _, name := range l.names {
		onMachine = append(onMachine, "netns add "+name)
	}
	for link := 1; link <= links; link++ {
		// Without snooping the bridge sends multicast to all hosts, as a simple switch does.
		// With it, the lab would need an IGMP querier.
		onBridges = append(onBridges, fmt.Sprintf("link add %s up mtu %d type bridge mcast_snooping 0", bridge(link), MTU))
	}
	_, err := os.Stat("/proc/net/if_inet6")
	ipv6 := err == nil
	for n := 1; n <= hosts; n++ {
		h := Host{Namespace: l.names[n], lab: l}
		for link := 1; link <= links; link++ {
			k := Link{Interface: fmt.Sprint("eth", link-1), IPv4: address4(n, link), lab: l, host: n, number: link}
			if ipv6 {
				k.IPv6 = address6(n, link)
			}
			onBridges = append(onBridges, k.cableCommands()...)
			h.Links = append(h.Links, k)
		}
		h.IPv4, h.IPv6 = h.Links[0].IPv4, h.Links[0].IPv6
		l.Hosts = append(l.Hosts, h)
	}
	if err := l.run(ctx, "", onMachine...); err != nil {
		return err
	}
	if err := l.run(ctx, l.names[0], onBridges...); err != nil {
		return err
	}
	if err := l.bypassNetfilter(); err != nil {
		return err
	}
	for _, h := range l.Hosts {
		commands := []string{"link set lo up"}
		for _, k := range h.Links {
			commands = append(commands, k.setupCommands()...)
		}
		if err := l.run(ctx, h.Namespace, commands...); err != nil {
			return err
		}
	}
	for _, name := range l.names {
		if err := awaitCarriers(ctx, name); err != nil {
			return err
		}
	}
	for _, h := range l.Hosts {
		if err := h.awaitIPv6(ctx); err != nil {
			return err
		}
	}
	return nil
}

// awaitIPv6 waits until each IPv6 address of the host has its local route. Even with nodad, one worker thread adds
// those for all namespaces, and until then the host drops what is sent to the address.
func (h *Host) awaitIPv6(ctx context.Context) error {
	var routes []byte
	isLate := func(k Link) bool { return !bytes.Contains(routes, fmt.Appendf(nil, "%x 80 ", k.IPv6.AsSlice())) }
	for end := time.Now().Add(time.Minute); h.IPv6.IsValid(); time.Sleep(time.Millisecond) {
		var unreadable error
		err := h.Enter(func() { routes, unreadable = os.ReadFile("/proc/thread-self/net/ipv6_route") })
		if err = cmp.Or(err, unreadable, context.Cause(ctx)); err != nil {
			return fmt.Errorf("lab: %w", err)
		}
		if i := slices.IndexFunc(h.Links, isLate); i < 0 {
			break
		} else if time.Now().After(end) {
			return fmt.Errorf("lab: %v in the namespace %s gets no local route", h.Links[i].IPv6, h.Namespace)
		}
	}
	return nil
}

// awaitCarriers waits until the kernel has noticed the carrier of each interface in a namespace. A worker thread does
// that, late on a busy machine, and until then the interface drops what is sent.
func awaitCarriers(ctx context.Context, namespace string) error {
	isLate := func(i net.Interface) bool { return i.Flags&(net.FlagUp|net.FlagRunning) == net.FlagUp }
	h := Host{Namespace: namespace}
	for end := time.Now().Add(time.Minute); ctx.Err() == nil; time.Sleep(time.Millisecond) {
		var all []net.Interface
		var unreadable error
		err := h.Enter(func() { all, unreadable = net.Interfaces() })
		if err = cmp.Or(err, unreadable); err != nil {
			return fmt.Errorf("lab: %w", err)
		}
		if i := slices.IndexFunc(all, isLate); i < 0 {
			return nil
		} else if time.Now().After(end) {
			return fmt.Errorf("lab: %s in the namespace %s gets no carrier", all[i].Name, namespace)
		}
	}
	return context.Cause(ctx)
}

// bypassNetfilter keeps the bridges from passing each frame to the netfilter of IP and ARP, which takes time
// that no switch needs. The settings belong to the bridges' namespace. They are missing without the module
// br_netfilter, and read-only in some containers. The lab works all the same, so errors of writing are ignored.
func (l *Lab) bypassNetfilter() error {
	bridges := Host{Namespace: l.names[0]}
	return bridges.Enter(func() {
		for _, family := range []string{"ip", "ip6", "arp"} {
			os.WriteFile("/proc/sys/net/bridge/bridge-nf-call-"+family+"tables", []byte("0"), 0)
		}
	})
}

// Replug deletes the host's interfaces and makes them again, with the same addresses. For the
// kernel they are other interfaces, with indexes of their own.
func (h *Host) Replug(ctx context.Context) error {
	return h.eachLink(func(k *Link) error {
		if err := h.lab.run(ctx, k.onHost(), "link del "+k.Interface); err != nil {
			return err
		}
		if err := h.lab.run(ctx, k.onBridge(), k.cableCommands()...); err != nil {
			return err
		}
		return h.lab.run(ctx, k.onHost(), k.setupCommands()...)
	})
}

// Enter calls f on a thread that is on the host. Sockets that f opens stay there, whatever
// thread uses them.
func (h *Host) Enter(f func()) (err error) {
	runtime.LockOSThread()
	home, err := os.Open("/proc/thread-self/ns/net")
	if err != nil {
		return err
	}
	defer home.Close()
	there, err := os.Open("/run/netns/" + h.Namespace)
	if err != nil {
		return err
	}
	defer there.Close()
	if err := unix.Setns(int(there.Fd()), unix.CLONE_NEWNET); err != nil {
		runtime.UnlockOSThread()
		return os.NewSyscallError("setns", err)
	}
	defer func() { // also if f ends its goroutine, as t.Skip does: Close would kill a process that is still on the host
		if err = os.NewSyscallError("setns", unix.Setns(int(home.Fd()), unix.CLONE_NEWNET)); err == nil {
			runtime.UnlockOSThread() // otherwise the thread ends with its goroutine
		}
	}()
	f()
	return nil
}
