//go:build unix

package rig

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"stampede/internal/lab"
	"stampede/internal/testkit/testenv"
)

// Lab returns a lab that ends with the test. It skips the test on a machine that cannot make one.
func Lab(t testing.TB, hosts, links int) *lab.Lab {
	t.Helper()
	testenv.NeedLab(t)
	l, err := lab.NewWithLinks(t.Context(), hosts, links)
	testenv.Must(t, err)
	t.Cleanup(func() { testenv.Must(t, l.Close()) })
	return l
}

// On runs command lines that must succeed on a host of a lab. It splits them at spaces, and uses no shell.
func On(t testing.TB, h *lab.Host, lines ...string) {
	t.Helper()
	for _, line := range lines {
		words := strings.Fields(line)
		testenv.NeedCommand(t, words[0])
		testenv.Output(t, h.Command(t.Context(), words[0], words[1:]...))
	}
}

// Options describe a cluster.
type Options struct {
	// Lab is the network. Without one, all hosts are this machine, and need no root.
	Lab *lab.Lab
	// Hosts is the number of hosts. The default is all of the lab.
	Hosts int
	// OwnProcesses gives each host a namespace for processes, so that PowerOff also ends the children of daemons.
	OwnProcesses bool

	// Layer is the daemon, whose settings the test writes with Configure. The default is Program, with settings that
	// New writes from the following fields.
	Layer Layer
	// Detect is the failure timeout. The default is so long that a busy machine excludes no host.
	Detect time.Duration
	// Daemon has more lines for that section of stampede.toml.
	Daemon string
}

// A Cluster is a set of hosts for daemons. A change of its Layer applies to what is started afterwards.
type Cluster struct {
	Lab   *lab.Lab
	Hosts []*Host
	Layer Layer

	t            testing.TB
	ownProcesses bool
	highPriority bool // whether the daemons get the CPU before other processes
}

// New boots the hosts of a cluster, and starts no daemon.
func New(t testing.TB, o Options) *Cluster {
	t.Helper()
	testenv.Real(t)
	if o.Lab != nil {
		o.Hosts = cmp.Or(o.Hosts, len(o.Lab.Hosts))
		testenv.NeedCommand(t, "nft", "unshare", "nsenter")
	}
	// The first call of t.TempDir decides when all such directories are removed. That must be after the hosts have stopped.
	t.TempDir()
	dir, err := os.MkdirTemp("", "rig") // t.TempDir would make the paths of sockets too long
	testenv.Must(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	c := &Cluster{Lab: o.Lab, Layer: o.Layer, t: t, ownProcesses: o.OwnProcesses}
	// A busy machine could stop a daemon for longer than a short failure timeout. With the default timeout, a high
	// priority would only let a flood starve other tests.
	c.highPriority = o.Lab != nil && (o.Layer.Daemon != nil || o.Detect != 0)
	for id := 1; id <= o.Hosts; id++ {
		c.Hosts = append(c.Hosts, newHost(c, id, dir))
	}
	if c.Layer.Daemon == nil {
		c.Layer = Stampede(Program(t))
		c.writeSettings(o)
	}
	return c
}

// writeSettings writes stampede.toml for each host: with multicast in a lab, and with a list of peers without one.
func (c *Cluster) writeSettings(o Options) {
	var ids, addresses []string
	for i, a := range testenv.FreePorts(c.t, "127.0.0.1", o.Hosts) {
		ids, addresses = append(ids, strconv.Itoa(i+1)), append(addresses, strconv.Quote(a.String()))
	}
	for i, h := range c.Hosts {
		network := fmt.Sprintf("bind = %s\npeers = [%s]", addresses[i], strings.Join(addresses, ", "))
		if c.Lab != nil {
			network = fmt.Sprintf("bind = '%v:7400'\nmulticast = '239.255.77.1:7401'", h.IPv4)
		}
		h.Socket = h.Settings + ".socket"
		h.Configure(fmt.Sprintf(`id = %d
insecure = true
expect = [%s]
start-together = true
detect = "%v"
%s
[daemon]
socket = %q
%s
`, h.ID, strings.Join(ids, ", "), cmp.Or(o.Detect, time.Minute), network, h.Socket, o.Daemon))
	}
}

// Start returns a new cluster as soon as its daemons are in one configuration.
func Start(t testing.TB, o Options) *Cluster {
	t.Helper()
	c := New(t, o)
	c.StartDaemons()
	Await(t, "all hosts are in one configuration", func() error {
		_, err := c.Configuration()
		return err
	})
	return c
}

// Configure gives all hosts the same settings.
func (c *Cluster) Configure(text string) {
	for _, h := range c.Hosts {
		h.Configure(text)
	}
}

// StartDaemons starts the daemons of all hosts, and does not wait for them.
func (c *Cluster) StartDaemons() {
	for _, h := range c.Hosts {
		h.StartDaemon()
	}
}

// Configuration returns the name of the configuration that all hosts are in, or an error if there is none.
func (c *Cluster) Configuration() (string, error) {
	var names []string
	for _, h := range c.Hosts {
		name, members, err := c.configurationAt(h)
		if err != nil {
			return "", err
		}
		if names = append(names, name); members != len(c.Hosts) || name != names[0] {
			return "", fmt.Errorf("%s has %d members, and the configurations are %q", h.Name, members, names)
		}
	}
	return names[0], nil
}

var quorumStatus = regexp.MustCompile(`(?s)Nodes: +(\d+).*Ring ID: +(\S+)`)

func (c *Cluster) configurationAt(h *Host) (name string, members int, err error) {
	if c.Layer.IsCorosync() {
		text, err := h.Output("corosync-quorumtool", "-s")
		if m := quorumStatus.FindStringSubmatch(text); m != nil {
			members, err = strconv.Atoi(m[1])
			return m[2], members, err
		}
		return "", 0, errors.Join(err, fmt.Errorf("no ring in %q", text))
	}
	var status struct {
		Epoch   uint64
		Members []struct{}
	}
	text, err := h.Output(c.Layer.Daemon[0], "members", "--json")
	if err == nil {
		err = json.Unmarshal([]byte(text), &status)
	}
	return fmt.Sprint(status.Epoch), len(status.Members), err
}
