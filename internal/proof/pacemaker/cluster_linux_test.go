package pacemaker

import (
	"bufio"
	"context"
	"crypto/rand"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"stampede/internal/lab"
	"stampede/internal/proof/testenv"
)

// The layers on which Pacemaker can run.
const stampede, corosync = "stampede", "corosync"

var layer = flag.String("layer", "", "run the tests, on stampede or on corosync")

// built is the directory of the program stampede, and of the libraries in lib.
var built string

func TestMain(m *testing.M) {
	var err error
	if built, err = os.MkdirTemp("", "stampede-pacemaker-"); err != nil {
		panic(err)
	}
	defer os.RemoveAll(built)
	testenv.Run(m)
}

var build = sync.OnceValue(func() error {
	if *layer == corosync {
		return os.Mkdir(built+"/lib", 0o755)
	}
	script := `CGO_ENABLED=0 go build -o "$1" ./cmd/stampede && make -s -C evs/corosync B="$1" && chmod -R a+rX "$1/lib"`
	cmd := exec.Command("sh", "-c", script, "sh", built)
	cmd.Dir = "../../.."
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%w: %s", err, out)
	}
	return nil
})

// cluster is a Pacemaker cluster with one resource, which is described in testdata/cib.xml.
type cluster struct {
	*testing.T
	lab    *lab.Lab
	shared string  // directory that all hosts see
	nodes  []*host // hosts that run Pacemaker
	qnetd  *host   // nil without a quorum device
	layer  string  // of the daemons and commands that are started from now on
	begun  time.Time
}

// host is a host of the lab with its own processes and files: see testdata/boot.sh.
type host struct {
	*lab.Host
	c        *cluster
	name     string
	disk     string
	pid      string               // of its process 1; "" while it is off
	powerOff func()               // ends all its processes
	daemons  map[string]*exec.Cmd // by the name of the program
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
	for _, name := range []string{"ip", "nft", "make", "gcc", "nsenter", "corosync", "pacemakerd", "crm_mon", "corosync-qdevice", "corosync-qnetd"} {
		testenv.NeedCommand(t, name)
	}
	t.Parallel()
	testenv.Must(t, build())
	l, err := lab.New(t.Context(), nodes+1)
	testenv.Must(t, err)
	t.Cleanup(func() { l.Close() })

	c := &cluster{T: t, lab: l, shared: t.TempDir(), layer: *layer, begun: time.Now()}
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
		h.boot()
	}
	return c
}

func (c *cluster) newHost(index int) *host {
	h := &host{Host: &c.lab.Hosts[index], c: c, name: fmt.Sprint("host", index+1), disk: c.TempDir(), powerOff: func() {}}
	c.Cleanup(func() {
		if h.powerOff(); c.Failed() {
			out, _ := exec.Command("sh", "-c", `tail -n 60 "$1"/log/*.out "$1"/log/pacemaker/*.log`, "sh", h.disk).Output()
			c.Logf("logs of %s:\n%s", h.name, out)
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

// conf returns the text of corosync.conf. The section system keeps Corosync from changing the machine's scheduling.
func (c *cluster) conf(token time.Duration) string {
	var nodes, device string
	for i, h := range c.nodes {
		nodes += fmt.Sprintf("node {\n nodeid: %d\n name: %s\n ring0_addr: %s\n}\n", i+1, h.name, h.IPv4)
	}
	if c.qnetd != nil {
		device = fmt.Sprintf("device {\n model: net\n votes: 1\n net {\n host: %s\n tls: off\n algorithm: ffsplit\n}\n}\n", c.qnetd.IPv4)
	}
	return fmt.Sprintf(`totem {
 version: 2
 cluster_name: test
 transport: knet
 token: %d
 crypto_cipher: aes256
 crypto_hash: sha256
}
nodelist {
%s}
quorum {
 provider: corosync_votequorum
%s}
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
`, token.Milliseconds(), nodes, device)
}

func (c *cluster) read(path string) string {
	text, err := os.ReadFile(path)
	testenv.Must(c, err)
	return string(text)
}

// until waits for a condition. The time limit only ends a test that hangs.
func (c *cluster) until(what string, holds func() bool) {
	c.Helper()
	for start := time.Now(); !holds(); time.Sleep(min(100*time.Millisecond+time.Since(start)/4, time.Second)) {
		if time.Since(start) > 4*time.Minute {
			c.Fatalf("waited in vain until %s; the history of the resource:\n%s", what, c.history())
		}
	}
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
		online += " " + h.name
	}
	for _, h := range c.nodes {
		c.until(h.name+" sees all nodes online", func() bool { return h.prints("crm_mon -1", online+" ]", "partition with quorum") })
	}
	c.until("the resource runs on one node, and Pacemaker is idle", func() bool {
		owners := slices.DeleteFunc(slices.Clone(c.nodes), func(h *host) bool { return !h.hasResource() })
		if len(owners) != 1 {
			return false
		}
		owner = owners[0]
		return owner.prints("crm_resource --wait --timeout 2s") && owner.prints("crm_resource --resource resource --locate", "running on: "+owner.name)
	})
	return owner
}

// awaitTakeover waits until the resource runs on another node than the given one.
func (c *cluster) awaitTakeover(from *host) {
	c.Helper()
	c.until("another node has taken over from "+from.name, func() bool {
		return slices.ContainsFunc(c.nodes, func(h *host) bool { return h != from && h.hasResource() })
	})
}

func (h *host) boot() {
	cmd := h.Command(context.Background(), "unshare", "--mount", "--pid", "--uts", "--ipc", "--fork", "--kill-child",
		"sh", "testdata/boot.sh", h.name, h.disk, h.c.shared, built+"/lib")
	cmd.Stderr = os.Stderr
	power, err := cmd.StdinPipe()
	testenv.Must(h.c, err)
	out, err := cmd.StdoutPipe()
	testenv.Must(h.c, err)
	testenv.Must(h.c, cmd.Start())
	h.daemons = map[string]*exec.Cmd{}
	h.powerOff = sync.OnceFunc(func() {
		power.Close()
		cmd.Wait()
		for _, d := range h.daemons {
			d.Wait()
		}
		h.pid = ""
	})
	line, err := bufio.NewReader(out).ReadString('\n')
	if err != nil {
		h.c.Fatalf("%s did not boot: %v", h.name, err)
	}
	h.pid = strings.TrimSpace(line)
}

// crash makes the host fall silent. Its interface goes down first, or the kernel would close its connections.
func (h *host) crash() {
	testenv.Must(h.c, h.Down(h.c.Context()))
	h.powerOff()
}

// reboot boots a host that has crashed, and starts its daemons.
func (h *host) reboot() {
	testenv.Must(h.c, h.Up(h.c.Context()))
	h.boot()
	h.start()
}

// start starts the daemons of a host in the order of their units.
func (h *host) start() {
	if h == h.c.qnetd {
		h.spawn("corosync-qnetd", "-f -s off")
		return
	}
	if h.c.layer == stampede {
		h.spawn(stampede, "daemon --corosync-conf /etc/corosync/corosync.conf")
	} else {
		h.spawn(corosync, "-f")
	}
	h.c.until(h.c.layer+" runs on "+h.name, func() bool { return h.prints("corosync-cmapctl -g totem.cluster_name", "test") })
	if h.c.qnetd != nil {
		h.spawn("corosync-qdevice", "-f")
	}
	h.spawn("pacemakerd", "")
}

// spawn starts a daemon.
func (h *host) spawn(program, arguments string) {
	cmd := h.command(context.Background(), fmt.Sprintf("echo $$ >/run/%s.id; exec %[1]s %s >>/var/log/%[1]s.out 2>&1", program, arguments))
	testenv.Must(h.c, cmd.Start())
	h.daemons[program] = cmd
}

// signal sends a signal to a daemon, and returns how the daemon ends.
func (h *host) signal(program, signal string) error {
	h.c.Helper()
	h.run(fmt.Sprintf("kill -%s $(cat /run/%s.id)", signal, program))
	ended := make(chan error, 1)
	cmd := h.daemons[program]
	delete(h.daemons, program)
	go func() { ended <- cmd.Wait() }()
	h.c.until(program+" has ended on "+h.name, func() bool { return len(ended) > 0 })
	return <-ended
}

// command returns a command that runs a shell script on the host, with the libraries of the cluster's layer.
func (h *host) command(ctx context.Context, script string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "nsenter", "--target", h.pid, "--mount", "--pid", "--uts", "--ipc", "--net", "sh", "-c", script)
	cmd.Env = []string{"PATH=" + built + ":/usr/sbin:/usr/bin:/sbin:/bin", "PCMK_logfacility=none"}
	if h.c.layer == stampede {
		cmd.Env = append(cmd.Env, "LD_LIBRARY_PATH=/run/libraries")
	}
	cmd.WaitDelay = 20 * time.Second // also limits the copying of the output after a success
	return cmd
}

// prints reports whether a script succeeds, and prints all the given texts.
func (h *host) prints(script string, texts ...string) bool {
	ctx, cancel := context.WithTimeout(h.c.Context(), time.Minute)
	defer cancel()
	out, err := h.command(ctx, script).Output()
	return err == nil && !slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(string(out), text) })
}

// run runs a script that must succeed.
func (h *host) run(script string) {
	h.c.Helper()
	if out, err := h.command(testenv.Context(h.c), script).CombinedOutput(); err != nil {
		h.c.Fatalf("%s: %s: %v: %s", h.name, script, err, out)
	}
}

// hasResource reports whether the resource runs on the host, whatever Pacemaker believes.
func (h *host) hasResource() bool {
	_, err := os.Stat(filepath.Join("/proc", h.pid, "root", "run", "resource"))
	return h.pid != "" && err == nil
}
