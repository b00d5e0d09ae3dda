package pacemaker

import (
	"crypto/rand"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"stampede/internal/testkit/rig"
	"stampede/internal/testkit/testenv"
)

// The layers on which Pacemaker can run.
const stampede, corosync = "stampede", "corosync"

var layer = flag.String("layer", "", "run the tests, on stampede or on corosync")

func TestMain(m *testing.M) { os.Exit(rig.Run(m)) }

// cluster is a Pacemaker cluster with one resource, which is described in testdata/cib.xml.
type cluster struct {
	*testing.T
	*rig.Cluster
	shared string  // directory that all hosts see
	nodes  []*host // hosts that run Pacemaker
	qnetd  *host   // nil without a quorum device
	layer  string  // of the daemons and commands that are started from now on
	begun  time.Time
}

// host is a host of the lab with its own processes and files: see testdata/boot.sh.
type host struct {
	*rig.Host
	c       *cluster
	disk    string
	daemons map[string]*rig.Process // by the name of the program
}

// newCluster boots the hosts of a cluster, and starts no daemon.
func newCluster(t *testing.T, nodes int, qdevice bool, token time.Duration) *cluster {
	switch *layer {
	case "":
		t.Skip("takes minutes: run it with -layer stampede")
	case stampede, corosync:
	default:
		t.Fatalf("-layer %s is neither stampede nor corosync", *layer)
	}
	testenv.NeedRoot(t)
	testenv.NeedCommand(t, "pacemakerd", "crm_mon", "corosync-qdevice", "corosync-qnetd")
	t.Parallel()
	c := &cluster{T: t, shared: t.TempDir(), begun: time.Now()}
	c.Cluster = rig.New(t, rig.Options{Lab: rig.Lab(t, nodes+1, 1), OwnProcesses: true, Layer: rig.Corosync(t)})
	c.use(*layer)
	for i := range nodes {
		c.nodes = append(c.nodes, c.newHost(i))
	}
	if qdevice {
		c.qnetd = c.newHost(nodes)
	}
	write := func(name, text string, mode os.FileMode) {
		path := filepath.Join(c.shared, name)
		testenv.Must(t, os.MkdirAll(filepath.Dir(path), 0o755))
		testenv.Must(t, os.WriteFile(path, []byte(text), mode))
	}
	write("etc/corosync.conf", c.conf(token), 0o644)
	write("etc/authkey", strings.Repeat(rand.Text(), 10), 0o400)
	write("agents/test/agent", c.read("testdata/agent"), 0o755)
	write("cib.xml", c.read("testdata/cib.xml"), 0o600)
	write("history", "", 0o644)
	for _, h := range c.hosts() {
		h.mountFiles()
	}
	return c
}

// use chooses the layer.
func (c *cluster) use(layer string) {
	if c.layer, c.Layer = layer, rig.Corosync(c); layer == stampede {
		c.Layer = rig.AsCorosync(rig.Program(c), "/run/libraries")
	}
}

func (c *cluster) newHost(index int) *host {
	h := &host{Host: c.Hosts[index], c: c, disk: c.TempDir(), daemons: map[string]*rig.Process{}}
	c.Cleanup(func() {
		if h.PowerOff(); c.Failed() {
			out, _ := exec.Command("sh", "-c", `tail -n 60 "$1"/log/pacemaker/*.log`, "sh", h.disk).Output()
			c.Logf("Pacemaker's log on %s:\n%s\nthe history of the resource:\n%s", h.Name, out, c.history())
		}
	})
	return h
}

func (c *cluster) hosts() []*host {
	if c.qnetd == nil {
		return c.nodes
	}
	return append(slices.Clone(c.nodes), c.qnetd)
}

// conf returns the text of corosync.conf.
func (c *cluster) conf(token time.Duration) string {
	var nodes, device string
	for _, h := range c.nodes {
		nodes += rig.CorosyncNode(h.ID, "ring0_addr: %v", h.IPv4)
	}
	if c.qnetd != nil {
		device = fmt.Sprintf("device {\n model: net\n votes: 1\n net {\n host: %s\n tls: off\n algorithm: ffsplit\n}\n}\n", c.qnetd.IPv4)
	}
	const totem = "cluster_name: test\ntransport: knet\ncrypto_cipher: aes256\ncrypto_hash: sha256\ntoken: %d"
	return rig.CorosyncConf(fmt.Sprintf(totem, token.Milliseconds()), device, nodes)
}

func (c *cluster) read(path string) string {
	text, err := os.ReadFile(path)
	testenv.Must(c, err)
	return string(text)
}

// until waits for a condition, and logs when it has come true.
func (c *cluster) until(what string, holds func() bool) {
	c.Helper()
	rig.Until(c, what, holds)
	c.Logf("%5.1f s: %s", time.Since(c.begun).Seconds(), what)
}

// history returns a line for each start and stop of the resource so far.
func (c *cluster) history() string { return c.read(c.shared + "/history") }

// settle waits until all nodes are online, the resource runs on exactly one, and Pacemaker has nothing left to do.
// It returns that node.
func (c *cluster) settle() (owner *host) {
	c.Helper()
	online := "Online: ["
	for _, h := range c.nodes {
		online += " " + h.Name
	}
	for _, h := range c.nodes {
		c.until(h.Name+" sees all nodes online", func() bool { return h.prints("crm_mon -1", online+" ]", "partition with quorum") })
	}
	c.until("the resource runs on one node, and Pacemaker is idle", func() bool {
		owners := slices.DeleteFunc(slices.Clone(c.nodes), func(h *host) bool { return !h.hasResource() })
		if len(owners) != 1 {
			return false
		}
		owner = owners[0]
		return owner.prints("crm_resource --wait --timeout 2s") && owner.prints("crm_resource --resource resource --locate", "running on: "+owner.Name)
	})
	return owner
}

// awaitTakeover waits until the resource runs on another node than the given one.
func (c *cluster) awaitTakeover(from *host) {
	c.Helper()
	c.until("another node has taken over from "+from.Name, func() bool {
		return slices.ContainsFunc(c.nodes, func(h *host) bool { return h != from && h.hasResource() })
	})
}

// mountFiles gives a host that has just booted the files that Pacemaker needs.
func (h *host) mountFiles() {
	_, err := h.Output("sh", "testdata/boot.sh", h.disk, h.c.shared, rig.Libraries(h.c))
	testenv.Must(h.c, err)
}

// crash makes the host fall silent. Its interface goes down first, or the kernel would close its connections.
func (h *host) crash() {
	testenv.Must(h.c, h.Down(h.c.Context()))
	h.PowerOff()
}

// reboot boots a host that has crashed, and starts its daemons.
func (h *host) reboot() {
	testenv.Must(h.c, h.Up(h.c.Context()))
	h.Boot()
	h.mountFiles()
	h.start()
}

// start starts the daemons of a host in the order of their units.
func (h *host) start() {
	if h == h.c.qnetd {
		h.spawn("corosync-qnetd", "corosync-qnetd -f -s off")
		return
	}
	h.spawn(h.c.layer, strings.Join(h.c.Layer.Daemon, " ")+" /etc/corosync/corosync.conf")
	h.c.until(h.c.layer+" runs on "+h.Name, func() bool { return h.prints("corosync-cmapctl -g totem.cluster_name", "test") })
	if h.c.qnetd != nil {
		h.spawn("corosync-qdevice", "corosync-qdevice -f")
	}
	h.spawn("pacemakerd", "pacemakerd")
}

// spawn starts a daemon.
func (h *host) spawn(program, command string) {
	h.daemons[program] = h.Spawn("sh", "-c", "echo $$ >/run/"+program+".id; PCMK_logfacility=none exec "+command)
}

// signal sends a signal to a daemon, and returns how the daemon ends.
func (h *host) signal(program, signal string) error {
	h.c.Helper()
	h.run(fmt.Sprintf("kill -%s $(cat /run/%s.id)", signal, program))
	return h.daemons[program].Wait(h.c)
}

// prints reports whether a script succeeds, and prints all the given texts.
func (h *host) prints(script string, texts ...string) bool {
	out, err := h.Output("timeout", "-s", "KILL", "1m", "sh", "-c", script)
	return err == nil && !slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(out, text) })
}

// run runs a script that must succeed.
func (h *host) run(script string) {
	h.c.Helper()
	_, err := h.Output("timeout", "-s", "KILL", "4m", "sh", "-c", script)
	testenv.Must(h.c, err)
}

// hasResource reports whether the resource runs on the host, whatever Pacemaker believes.
func (h *host) hasResource() bool {
	_, err := os.Stat(h.Path("/run/resource"))
	return err == nil
}
