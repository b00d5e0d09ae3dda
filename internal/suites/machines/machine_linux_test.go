package machines

import (
	"bufio"
	"context"
	"crypto/sha256"
	"flag"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"stampede/internal/lab"
	"stampede/internal/testkit/testenv"
)

var accel = flag.String("accel", "tcg", "how QEMU runs the machines: tcg emulates them, kvm is much faster")

// hangLimit only ends a test that hangs.
const hangLimit = 10 * time.Minute

// cards are the network cards eth0 to eth3 of each machine. The first two are in one switch, for a bond.
var cards = []struct{ device, bridge string }{
	{"virtio-net-pci", "sw0"}, {"virtio-net-pci", "sw0"}, {"e1000e", "sw1"}, {"vmxnet3", "sw2"},
}

// host runs a script on the real host.
func host(t *testing.T, dir, script string, args ...string) {
	t.Helper()
	cmd := exec.Command("bash", append([]string{"-euc", script, "bash"}, args...)...)
	cmd.Dir = dir
	testenv.Output(t, cmd)
}

// makeImage returns the directory that testdata/image.sh has filled. It is kept until that script changes.
func makeImage(t *testing.T) string {
	script, err := os.ReadFile("testdata/image.sh")
	testenv.Must(t, err)
	cache, err := os.UserCacheDir()
	testenv.Must(t, err)
	dir := filepath.Join(cache, "stampede", fmt.Sprintf("machines-%.4x", sha256.Sum256(script)))
	if _, err := os.Stat(dir); err != nil {
		host(t, "", `rm -rf "$1.new"; mkdir -p "$1.new"; cd "$1.new"; bash -c "$2"; mv "$1.new" "$1"`, dir, string(script))
	}
	return dir
}

// makeShare returns a disk with this clone's programs and libraries, and the files of testdata.
func makeShare(t *testing.T) string {
	dir := t.TempDir()
	host(t, "../../..", `export CGO_ENABLED=0
		go build -o "$1/share/" ./cmd/stampede ./examples/kv
		go test -c -o "$1/share/" ./sock
		"$1/share/stampede" keygen "$1/share/key"
		make -s -C evs/corosync B="$1/build"
		cp -a "$1/build/lib" internal/suites/machines/testdata/* "$1/share"
		mke2fs -q -t ext4 -d "$1/share" "$1/share.img" 256M`, dir)
	return dir + "/share.img"
}

// A site is three machines with one kernel, their switches, and a disk that they share. A machine boots when it is
// first needed, and then serves one test after the other.
type site struct {
	kernel, image, share string
	dir                  string    // has the machines' disks, consoles and monitors
	switches             *lab.Host // network namespace of the bridges and of QEMU
	machines             [3]machine
}

func newSite(t *testing.T, kernel, image, share string) *site {
	l, err := lab.New(t.Context(), 1)
	testenv.Must(t, err)
	t.Cleanup(func() { l.Close() })
	s := &site{kernel: kernel, image: image, share: share, dir: t.TempDir(), switches: &l.Hosts[0]}
	commands := "link add sw0 up type bridge mcast_snooping 0\n"
	commands += strings.Replace(commands, "sw0", "sw1", 1) + strings.Replace(commands, "sw0", "sw2", 1)
	commands += "address add 10.0.0.254/24 dev sw0\n" // for clients outside the machines
	for i := range s.machines {
		m := &s.machines[i]
		m.site, m.id = s, i+1
		t.Cleanup(m.cutPower)
		for n, card := range cards {
			commands += fmt.Sprintf("tuntap add tap%d%d mode tap vnet_hdr\nlink set tap%[1]d%d up master %s\n", m.id, n, card.bridge)
		}
	}
	host(t, s.dir, `ip -n "$1" -batch - <<<"$2"; truncate -s 256M shared.img
		for id in 1 2 3; do mke2fs -q -t ext4 data$id.img 256M; done`, s.switches.Namespace, commands)
	return s
}

// A machine is a process of QEMU. Its disks are the root, which forgets all changes when the machine stops, /share,
// its own /dev/vdc, and the site's /dev/vdd. A machine that resets itself stays off.
type machine struct {
	site    *site
	id      int
	qemu    *exec.Cmd   // nil while the power is off
	shell   io.Writer   // input of the shell in testdata/init.sh
	answers chan string // for each script, its output and a last line with its status; closed when QEMU ends
}

func (m *machine) file(name string) string { return fmt.Sprintf("%s/%s%d", m.site.dir, name, m.id) }

func (m *machine) powerOn(t *testing.T) {
	s := m.site
	args := strings.Fields(fmt.Sprintf(`-accel %s -cpu max -m 2G -nodefaults -display none -no-reboot
		-kernel %s/vmlinuz-%s -initrd %[2]s/initrd-%s -serial file:%s -monitor unix:%s,server,nowait
		-chardev stdio,id=shell,signal=off -device virtio-serial -device virtserialport,chardev=shell`,
		*accel, s.image, s.kernel, m.file("console"), m.file("monitor")))
	args = append(args, "-append", fmt.Sprint("console=ttyS0 loglevel=5 panic=1 mitigations=off no_timer_check ID=", m.id))
	for i, disk := range []string{s.image + "/root.img,snapshot=on", s.share + ",readonly=on", m.file("data") + ".img",
		s.dir + "/shared.img,file.locking=off"} {
		args = append(args, "-drive", fmt.Sprintf("id=disk%d,if=none,format=raw,file=%s", i, disk),
			"-device", fmt.Sprint("virtio-blk-pci,drive=disk", i))
	}
	for n, card := range cards {
		args = append(args, "-netdev", fmt.Sprintf("tap,id=eth%d,ifname=tap%d%[1]d,script=no,downscript=no", n, m.id),
			"-device", fmt.Sprintf("%s,netdev=eth%d,mac=52:54:00:00:0%[2]d:0%d,romfile=", card.device, n, m.id))
	}
	qemu := s.switches.Command(context.Background(), "qemu-system-x86_64", args...)
	qemu.Stderr = os.Stderr
	shell, out := testenv.Pipes(t, qemu)
	answers := make(chan string, 1)
	go func() {
		defer close(answers)
		for {
			answer, err := out.ReadString(0)
			if err != nil {
				return
			}
			answers <- strings.TrimSuffix(answer, "\x00")
		}
	}()
	m.qemu, m.shell, m.answers = qemu, shell, answers
}

// cutPower ends the machine at once. Its own disk keeps only what its kernel has written.
func (m *machine) cutPower() {
	if m.qemu != nil {
		m.qemu.Process.Kill()
		for range m.answers {
		}
		m.qemu.Wait()
		m.qemu = nil
	}
}

// plug connects the cable of a card, or pulls it.
func (m *machine) plug(t *testing.T, card string, in bool) {
	monitor, err := net.Dial("unix", m.file("monitor"))
	testenv.Must(t, err)
	defer monitor.Close()
	fmt.Fprintf(monitor, "set_link %s %s\n", card, map[bool]string{true: "on", false: "off"}[in])
	for r, prompts := bufio.NewReader(monitor), 0; prompts < 2; { // the second prompt follows the command
		text, err := r.ReadString(')')
		testenv.Must(t, err)
		prompts += strings.Count(text, "(qemu)")
	}
}

// try runs a script of bash, which ends at the first command that fails. What it starts in the background goes on.
func (m *machine) try(script string) (output string, err error) {
	if m.qemu == nil {
		return "", fmt.Errorf("host%d is off", m.id)
	}
	fmt.Fprintf(m.shell, "(set -e -o pipefail; . /share/functions.sh\n%s\n) </dev/null &>/run/out; s=$?; "+
		"tr -d '\\0' </run/out; rm /run/out; printf '\\n%%s\\0' $s\n", script)
	select {
	case answer, ok := <-m.answers:
		if !ok {
			m.cutPower()
			return "", fmt.Errorf("host%d has stopped", m.id)
		}
		last := strings.LastIndexByte(answer, '\n')
		if status := answer[last+1:]; status != "0" {
			err = fmt.Errorf("host%d: exit status %s of\n%s", m.id, status, script)
		}
		return strings.TrimSpace(answer[:last]), err
	case <-time.After(hangLimit):
		m.cutPower()
		return "", fmt.Errorf("host%d hangs in\n%s", m.id, script)
	}
}

// run runs a script that must succeed on several machines at the same time, and returns their outputs.
func run(t *testing.T, on []*machine, script string) []string {
	t.Helper()
	outputs := make([]string, len(on))
	var all sync.WaitGroup
	failed := make(chan string, len(on))
	for i, m := range on {
		all.Go(func() {
			var err error
			if outputs[i], err = m.try(script); err != nil {
				failed <- fmt.Sprintf("%v\n%s", err, outputs[i])
			}
		})
	}
	all.Wait()
	if len(failed) > 0 {
		t.Fatal(<-failed)
	}
	return outputs
}

func (m *machine) run(t *testing.T, script string) string {
	t.Helper()
	return run(t, []*machine{m}, script)[0]
}

// use returns the first n machines, running. When the test ends, they end its processes and undo its network. If it
// has failed, they show their logs and are switched off, so that the next test is not affected.
func (s *site) use(t *testing.T, n int) (machines []*machine) {
	for i := range n {
		m := &s.machines[i]
		if machines = append(machines, m); m.qemu == nil {
			m.powerOn(t)
		}
		t.Cleanup(func() {
			if !t.Failed() {
				if m.qemu != nil {
					m.run(t, "clean_up")
				}
				return
			}
			logs, _ := m.try("tail -n 40 /run/log/*")
			m.cutPower()
			console, _ := os.ReadFile(m.file("console"))
			t.Logf("host%d:\n%s\nits console:\n%s", m.id, logs, console[max(0, len(console)-4000):])
		})
	}
	return machines
}
