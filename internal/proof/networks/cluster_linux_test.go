package networks

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"stampede/internal/proof/testenv"
)

// timeout is the silence after which a member is excluded. It is Corosync's default.
const timeout = 3 * time.Second

// A layer is a daemon with a kind of settings.
type layer struct {
	name     string
	settings func(n *network, host int, links []int) string
	flags    []string // flags of stampede daemon that precede the path of the settings; nil for Corosync
}

var (
	corosync      = layer{"Corosync", corosyncConf, nil}
	withConf      = layer{"corosync.conf", corosyncConf, []string{"--corosync-conf"}}
	withPeers     = layer{"stampede.toml", tomlWithPeers, []string{"--config"}}
	withMulticast = layer{"stampede.toml with multicast", tomlWithMulticast, []string{"--config"}}
)

func (l *layer) isCorosync() bool { return l.flags == nil }

func corosyncConf(n *network, _ int, links []int) string {
	text := fmt.Sprintf(`totem {
	version: 2
	cluster_name: networks
	token: %d
	token_coefficient: 0
}
logging {
	to_stderr: yes
	to_syslog: no
	timestamp: hires
}
system {
	sched_rr: no
	move_to_root_cgroup: no
	allow_knet_handle_fallback: yes
}
quorum {
	provider: corosync_votequorum
}
nodelist {
`, timeout.Milliseconds())
	for host := 1; host <= hosts; host++ {
		text += fmt.Sprintf("\tnode {\n\t\tnodeid: %d\n\t\tname: host%[1]d\n", host)
		for _, link := range links {
			text += fmt.Sprintf("\t\tring%d_addr: %v\n", link-1, n.address(host, link))
		}
		text += "\t}\n"
	}
	return text + "}\n"
}

// tomlList returns the addresses of hosts on links.
func tomlList(n *network, links []int, hosts ...int) string {
	var all []string
	for _, host := range hosts {
		for _, link := range links {
			all = append(all, netip.AddrPortFrom(n.address(host, link), 5501).String())
		}
	}
	return `["` + strings.Join(all, `", "`) + `"]`
}

func toml(n *network, host int, links []int) string {
	return fmt.Sprintf("id = %d\nexpect = %d\ninsecure = true\ndetect = \"%v\"\nbind = %s\n", host, hosts, timeout, tomlList(n, links, host))
}

func tomlWithPeers(n *network, host int, links []int) string {
	return toml(n, host, links) + "peers = " + tomlList(n, links, 1, 2, 3) + "\n"
}

func tomlWithMulticast(n *network, host int, links []int) string {
	return toml(n, host, links) + fmt.Sprintf("multicast = %q\n", map[int]string{4: "239.192.7.1:5500", 6: "[ff15::7:1]:5500"}[n.ip])
}

// cluster is a daemon on each host of a network.
type cluster struct {
	*network
	layer
	t       *testing.T
	dir     string
	daemons []*exec.Cmd
}

// isolate gives a daemon a host name and its own directories for sockets, shared memory and state. Its priority is
// raised, so that a busy machine does not stop it for the length of the timeout.
const isolate = `hostname "$0" && for dir in /run /dev/shm /var/lib; do mount -t tmpfs -o mode=0755 networks $dir || exit; done &&
mkdir /var/lib/corosync /run/stampede && exec nice -n -5 "$@"`

// newCluster starts daemons with some of the links.
func newCluster(t *testing.T, n *network, l layer, links ...int) *cluster {
	c := &cluster{network: n, layer: l, t: t, dir: t.TempDir()}
	c.configure(links...)
	command := []string{"corosync", "-f", "-c"}
	if !l.isCorosync() {
		command = append([]string{program, "daemon"}, l.flags...)
	}
	for host := 1; host <= hosts; host++ {
		log, err := os.Create(c.file("log", host))
		testenv.Must(t, err)
		defer log.Close()
		isolated := []string{"--mount", "--uts", "sh", "-c", isolate, fmt.Sprint("host", host)}
		daemon := n.lab.Hosts[host-1].Command(t.Context(), "unshare", slices.Concat(isolated, command, []string{c.file("settings", host)})...)
		daemon.Stdout, daemon.Stderr = log, log
		testenv.Must(t, daemon.Start())
		c.daemons = append(c.daemons, daemon)
		t.Cleanup(func() {
			daemon.Wait() // the end of the test's context has killed it
			if text := c.log(host); t.Failed() {
				t.Logf("host %d:\n%s", host, text[max(0, len(text)-6000):])
			}
		})
	}
	// Until a daemon has its own directories, a tool would find the sockets of the machine.
	testenv.Must(t, c.await(func() error {
		for host := 1; host <= hosts; host++ {
			if !regexp.MustCompile(`level=|\[MAIN`).MatchString(c.log(host)) {
				return fmt.Errorf("the daemon of host %d has not started", host)
			}
		}
		return nil
	}))
	return c
}

func (c *cluster) file(name string, host int) string {
	return filepath.Join(c.dir, fmt.Sprint(name, host))
}

func (c *cluster) log(host int) string {
	text, err := os.ReadFile(c.file("log", host))
	testenv.Must(c.t, err)
	return string(text)
}

// configure writes the settings of all hosts.
func (c *cluster) configure(links ...int) {
	for host := 1; host <= hosts; host++ {
		testenv.Must(c.t, os.WriteFile(c.file("settings", host), []byte(c.settings(c.network, host, links)), 0o600))
	}
}

// ask runs a tool beside the daemon of a host, and returns its standard output.
func (c *cluster) ask(host int, command ...string) (string, error) {
	enter := []string{"--target", fmt.Sprint(c.daemons[host-1].Process.Pid), "--mount", "--net"}
	cmd := exec.CommandContext(c.t.Context(), "nsenter", append(enter, command...)...)
	var log strings.Builder
	cmd.Env, cmd.Stderr = []string{"PATH=/usr/sbin:/usr/bin:/sbin:/bin"}, &log
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("host %d: %s: %w: %s%s", host, strings.Join(command, " "), err, out, &log)
	}
	return string(out), err
}

// await calls try until it succeeds. It waits for longer than a wrong ARP entry lasts, and than a link that has failed
// twice is avoided.
func (c *cluster) await(try func() error) error {
	for end := time.Now().Add(2 * time.Minute); ; time.Sleep(time.Second) {
		if err := try(); err == nil || time.Now().After(end) {
			return err
		}
	}
}

var quorumStatus = regexp.MustCompile(`(?s)Nodes: +(\d+).*Ring ID: +(\S+)`)

// configuration returns the name of the configuration that all hosts are in.
func (c *cluster) configuration() (string, error) {
	var names []string
	for host := 1; host <= hosts; host++ {
		name, members, err := c.configurationAt(host)
		if err != nil {
			return "", err
		}
		if names = append(names, name); members != hosts || name != names[0] {
			return "", fmt.Errorf("host %d has %d members, and the configurations are %q", host, members, names)
		}
	}
	return names[0], nil
}

func (c *cluster) configurationAt(host int) (name string, members int, err error) {
	if c.isCorosync() {
		text, err := c.ask(host, "corosync-quorumtool", "-s")
		if m := quorumStatus.FindStringSubmatch(text); m != nil {
			_, err = fmt.Sscan(m[1], &members)
			return m[2], members, err
		}
		return "", 0, errors.Join(err, fmt.Errorf("no ring in %q", text))
	}
	var status struct {
		Epoch   uint64
		Members []struct{}
	}
	text, err := c.ask(host, program, "members", "--json")
	if err == nil {
		err = json.Unmarshal([]byte(text), &status)
	}
	return fmt.Sprint(status.Epoch), len(status.Members), err
}

// awaitHealth waits until all hosts are in one configuration and say that these links work. It returns a mark that stays
// the same while the hosts stay together. For Stampede that is the name of the configuration. Corosync may form a new
// one with the same members when it has lost its token, so for it only exclusions count.
func (c *cluster) awaitHealth(links ...int) (mark string, err error) {
	works := map[path]bool{}
	for _, p := range paths(links...) {
		works[p] = true
	}
	err = c.await(func() error {
		if c.isCorosync() {
			err = c.checkRings(len(links))
		} else {
			err = c.checkLinks(links, works, true)
		}
		if err == nil {
			mark, err = c.configuration()
		}
		return err
	})
	if c.isCorosync() {
		mark = fmt.Sprint(strings.Count(c.log(1)+c.log(2)+c.log(3), " left: "), " exclusions")
	}
	return mark, err
}

// checkRings checks that each Corosync is connected to its peers by a number of links.
func (c *cluster) checkRings(links int) error {
	for host := 1; host <= hosts; host++ {
		text, err := c.ask(host, "corosync-cfgtool", "-s")
		if err != nil || strings.Count(text, "\tconnected") != links*(hosts-1) {
			return errors.Join(err, fmt.Errorf("host %d: %s", host, text))
		}
	}
	return nil
}

// deliver sends a message from each host, and waits until all members have it.
func (c *cluster) deliver() (err error) {
	for host := 1; host <= hosts && err == nil; host++ {
		_, err = c.ask(host, program, "send", "--group", "news", "--guarantee", "safe", "--wait", "--timeout", "2m", "hello")
	}
	return err
}
