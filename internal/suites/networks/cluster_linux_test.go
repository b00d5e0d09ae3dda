package networks

import (
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	"stampede/internal/testkit/rig"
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
	var nodes string
	for host := 1; host <= hosts; host++ {
		var rings string
		for _, link := range links {
			rings += fmt.Sprintf("ring%d_addr: %v\n", link-1, n.address(host, link))
		}
		nodes += rig.CorosyncNode(host, "%s", rings)
	}
	totem := fmt.Sprint("cluster_name: networks\nsecauth: off\ntoken_coefficient: 0\ntoken: ", timeout.Milliseconds())
	return rig.CorosyncConf(totem, "", nodes)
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
	*rig.Cluster
	*network
	layer
	t *testing.T
}

// newCluster starts daemons with some of the links.
func newCluster(t *testing.T, n *network, l layer, links ...int) *cluster {
	o := rig.Options{Lab: n.lab, Hosts: hosts, Layer: rig.Corosync(t)}
	if !l.isCorosync() {
		o.Layer.Daemon = append([]string{rig.Program(t), "daemon"}, l.flags...)
	}
	c := &cluster{rig.New(t, o), n, l, t}
	c.configure(links...)
	c.StartDaemons()
	return c
}

func (c *cluster) log(host int) string { return c.Hosts[host-1].Log() }

// configure writes the settings of all hosts.
func (c *cluster) configure(links ...int) {
	for _, h := range c.Hosts {
		h.Configure(c.settings(c.network, h.ID, links))
	}
}

// ask runs a tool beside the daemon of a host, and returns its standard output.
func (c *cluster) ask(host int, command ...string) (string, error) {
	return c.Hosts[host-1].Output(command...)
}

// await calls try until it succeeds. It waits for longer than a wrong ARP entry lasts, and than a link that has failed
// twice is avoided.
func (c *cluster) await(try func() error) error { return rig.Poll(2*time.Minute, try) }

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
			mark, err = c.Configuration()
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
		_, err = c.ask(host, rig.Program(c.t), "send", "--group", "news",
			"--guarantee", "safe", "--wait", "--timeout", "2m", "hello")
	}
	return err
}
