package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"stampede/internal/lab"
	"stampede/internal/testkit/rig"
	"stampede/internal/testkit/testenv"
)

// startIn runs a daemon on a host of a lab.
func startIn(t *testing.T, h *lab.Host, id string, arg ...string) *watched {
	t.Helper()
	return startBehind(t, h, nil, id, arg...)
}

// startBehind does the same with words in front of the command line.
func startBehind(t *testing.T, h *lab.Host, words []string, id string, arg ...string) *watched {
	t.Helper()
	line := slices.Concat(words, []string{program(t).Path, "daemon", "--config=", "--id", id, "--insecure",
		"--bind", h.IPv4.String() + ":5501", "--daemon-socket", t.TempDir() + "/s"}, arg)
	cmd := h.Command(t.Context(), line[0], line[1:]...)
	cmd.Env = append(os.Environ(), asProgram+"=1")
	return watch(t, cmd)
}

// A daemon joins the others again when its interface was deleted and made again.
func TestDaemonJoinsAgainOnANewInterface(t *testing.T) {
	t.Parallel()
	l := newLab(t, 2)
	for i, socket := range []string{"udp", "raw", "portable", "ring"} {
		var all []*watched
		var sockets []string
		for k, id := range []string{"1", "2"} {
			sockets = append(sockets, filepath.Join(t.TempDir(), "s"))
			all = append(all, startIn(t, &l.Hosts[k], id, "--multicast", fmt.Sprint("239.192.7.1:", 5500+i), "--socket", socket, "--daemon-socket", sockets[k]))
		}
		for _, w := range all {
			w.await(t, "msg=configuration kind=regular", "members=2")
		}
		// They lose each other first. Otherwise the new interface might come before they notice anything.
		if err := l.Cut(t.Context(), lab.Between([]int{1}, []int{2})...); err != nil {
			t.Fatal(err)
		}
		for _, w := range all {
			w.await(t, "msg=configuration kind=regular", "members=1")
		}
		if err := errors.Join(l.Hosts[1].Replug(t.Context()), l.Heal(t.Context())); err != nil {
			t.Fatal(err)
		}
		all[1].await(t, "the network interface was made again")
		for k := range all {
			if o := run(t, "wait", "--timeout", "5m", "--members", "2", "--socket", sockets[k]); o.status != 0 {
				t.Errorf("%s: %+v", socket, o)
			}
		}
		endAll(t, syscall.SIGKILL, all...)
	}
}

// A daemon ends when its address has changed, so that its service manager starts it again.
func TestDaemonEndsWhenItsAddressChanges(t *testing.T) {
	t.Parallel()
	l := newLab(t, 1)
	w := startIn(t, &l.Hosts[0], "1", "--multicast", "239.192.7.1:5500")
	w.await(t, "msg=ready")
	rig.On(t, &l.Hosts[0], "ip address del 10.77.0.1/24 dev eth0", "ip address add 10.77.0.99/24 dev eth0")
	log, _ := w.end()
	if status := w.cmd.ProcessState.ExitCode(); status != 1 || !strings.Contains(log, "stampede: daemon: processor: eth0 had the address 10.77.0.1 and has 10.77.0.99 now") {
		t.Errorf("status %d: %s", status, log)
	}
}

// addCable gives a host the interface near with the address 10.78.0.1. The other end of its cable is far.
func addCable(t *testing.T, h *lab.Host) {
	rig.On(t, h, "ip link add near type veth peer name far", "ip address add 10.78.0.1/24 dev near",
		"ip link set near up", "ip link set far up")
}

// A daemon says that its cable was pulled.
func TestDaemonWithoutLink(t *testing.T) {
	t.Parallel()
	l := newLab(t, 1)
	h := &l.Hosts[0]
	addCable(t, h)
	w := startIn(t, h, "1", "--bind", "10.78.0.1:5501", "--multicast", "239.192.7.1:5500", "--expect", "2")
	w.await(t, "msg=ready")
	rig.On(t, h, "ip link set far down")
	w.await(t, "the interface near has no link")
	rig.On(t, h, "ip link set far up")
	w.await(t, "the network interface works again")
}

// Daemons find each other by a name that stands for all of them.
func TestDaemonsFindEachOtherByName(t *testing.T) {
	t.Parallel()
	l := newLab(t, 3)
	hosts, text := filepath.Join(t.TempDir(), "hosts"), ""
	for i := range l.Hosts {
		text += fmt.Sprintf("%v db%d cluster.test\n", l.Hosts[i].IPv4, i+1)
	}
	if err := os.WriteFile(hosts, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
	withHosts := []string{"sh", "-c", `mount --bind "$0" /etc/hosts && exec "$@"`, hosts} // each command in a lab has mounts of its own
	var all []*watched
	for i, bind := range []string{"db1:5501", "db2:5501", "0.0.0.0:5501"} {
		all = append(all, startBehind(t, &l.Hosts[i], withHosts, fmt.Sprint(i+1), "--bind", bind, "--peers", "cluster.test:5501"))
	}
	for _, w := range all {
		w.await(t, "msg=configuration kind=regular", "members=3")
	}
	endAll(t, syscall.SIGKILL, all...)
}

// Each host has its own name at 127.0.1.1, and a default route that does not lead to the others. Their names become known
// only when the daemons run.
func TestDaemonsFindTheirInterfaceByLateNames(t *testing.T) {
	testenv.NotShort(t)
	t.Parallel()
	l := newLab(t, 2)
	var all []*watched
	var learn []func()
	for i := range l.Hosts {
		h, hosts := &l.Hosts[i], filepath.Join(t.TempDir(), "hosts")
		addCable(t, h)
		rig.On(t, h, "ip route add default dev near")
		write := func(more string) {
			if err := os.WriteFile(hosts, fmt.Appendf(nil, "127.0.1.1 db%d.test\n%s", i+1, more), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		write("")
		learn = append(learn, func() { write(fmt.Sprintf("%v db%d.test\n", l.Hosts[1-i].IPv4, 2-i)) })
		withoutDNS := []string{"sh", "-c", `echo hosts: files >"$0.nss" && mount --bind "$0.nss" /etc/nsswitch.conf && mount --bind "$0" /etc/hosts && exec "$@"`, hosts}
		all = append(all, startBehind(t, h, withoutDNS, fmt.Sprint(i+1), "--bind", "0.0.0.0:5501", "--peers", "db1.test:5501,db2.test:5501"))
	}
	for i, w := range all {
		w.await(t, "msg=opened", "local=10.78.0.1:5501")
		w.await(t, "msg=ready")
		learn[i]()
	}
	for _, w := range all {
		w.await(t, "msg=configuration kind=regular", "members=2")
	}
	endAll(t, syscall.SIGKILL, all...)
}
