package ci

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"stampede/internal/testkit/container"
	"stampede/internal/testkit/testenv"
)

// A site is three machines without Go, whose working directory holds the packages.
type site struct {
	first, second, third machine
	debian               string   // the directory with the files that the machines start with
	files                []string // the files of the first machine before the installation
	accounts             string   // the users and groups of the first machine before the installation
}

// TestPackagesOnMachines installs the Debian packages, the RPMs and the archive as users do, and uses, upgrades and removes them.
func TestPackagesOnMachines(t *testing.T) {
	t.Parallel()
	dist := released(t)
	s := &site{debian: emptyDebian(t)}
	all := container.Boot(untilSignal(), t, s.debian, dist, dist, dist)
	container.Connect(t, all...)
	s.first, s.second, s.third = machine{all[0]}, machine{all[1]}, machine{all[2]}
	s.files, s.accounts = s.first.files(t), s.first.run(t, "cat /etc/passwd /etc/group").stdout

	// Each stage begins where the one before it has ended. The parts of a stage run at the same time.
	for _, stage := range []map[string]func(*testing.T){
		{"install and bench": s.installAndBench, "install second": s.second.install, "install third": s.third.install},
		{"cluster": s.formCluster},
		{"python": s.python, "upgrade": s.upgrade},
		{"variables of the unit": s.unitVariables},
		{"policy-rc.d": s.policy},
		{"refused settings": s.refusedSettings},
		{"rpm": s.rpm},
		{"removal": s.removal, "archive": s.archive, "corosync": s.corosync},
	} {
		var parts sync.WaitGroup
		for name, part := range stage {
			parts.Go(func() { t.Run(name, part) })
		}
		if parts.Wait(); t.Failed() {
			for i, m := range all {
				t.Logf("the journal of machine %d:\n%s", i+1, m.Journal())
			}
			return
		}
	}
}

// emptyDebian returns the directory of a minimal Debian of this machine's release. It is made once, and kept in the
// directory that the variable CACHE names, or else in the user's cache.
func emptyDebian(t *testing.T) string {
	cache, err := os.UserCacheDir()
	testenv.Must(t, err)
	release := onHost(t, `. /etc/os-release; echo "$VERSION_CODENAME"`).stdout
	dir := filepath.Join(cmp.Or(os.Getenv("CACHE"), filepath.Join(cache, "stampede")), "debian-"+release+"-rpm-python-corosync")
	if !filepath.IsAbs(dir) {
		t.Fatalf("want an absolute path in CACHE, got %s", dir)
	}
	if _, err := os.Stat(dir); err == nil {
		return dir
	}
	testenv.Must(t, os.MkdirAll(filepath.Dir(dir), 0o755))
	testenv.Must(t, os.RemoveAll(dir+".new"))
	defer os.RemoveAll(dir + ".new")
	sources, _ := filepath.Glob("/etc/apt/sources.list.d/debian.sources") // the host's mirror, if the file exists
	onHost(t, `mmdebstrap --quiet --variant=apt --include=systemd,rpm,python3,corosync "$@"`, append([]string{release, dir + ".new"}, sources...)...)
	testenv.Must(t, os.Rename(dir+".new", dir))
	return dir
}

func (m machine) install(t *testing.T) { m.run(t, "dpkg -i stampede_*.deb") }

func (s *site) installAndBench(t *testing.T) {
	s.first.run(t, "dpkg -i stampede_*.deb libevs*.deb python3-*.deb")
	s.first.run(t, "cd /; stampede bench --duration 500ms --warmup 100ms")
}

func (s *site) formCluster(t *testing.T) {
	s.first.run(t, "stampede keygen /etc/stampede/key")
	key := s.first.run(t, "base64 /etc/stampede/key").stdout
	for i, m := range []machine{s.second, s.third} {
		m.run(t, fmt.Sprintf("umask 077; echo '%s' | base64 -d >/etc/stampede/key; echo STAMPEDE_ID=%d >/etc/default/stampede", key, i+2))
	}
	// If a busy machine parted them for a moment, messages would be lost.
	s.onAll(t, `echo 'detect = "20s"' >>/etc/stampede/stampede.toml`)
	s.onAll(t, "systemctl enable --quiet --now stampede")
	s.onAll(t, "stampede wait --members 3 --timeout 5m")
}

func (s *site) onAll(t *testing.T, script string) {
	t.Helper()
	for _, m := range []machine{s.first, s.second, s.third} {
		m.run(t, script)
	}
}

func (s *site) python(t *testing.T) {
	s.first.run(t, `/usr/bin/python3 -c '
import stampede
with stampede.Connection(timeout=300) as connection:
    connection.join("python")
    connection.send("python", b"hello")
    print(next(e for e in connection if isinstance(e, stampede.Message)).data)'`).wantOutput(t, "b'hello'")
}

// An older package on the third machine, and an upgrade that is interrupted, lose no message between the others.
func (s *site) upgrade(t *testing.T) {
	s.third.run(t, `dpkg-deb -R stampede_*.deb /run/older; sed -i "s/^Version: .*/Version: 0~0/" /run/older/DEBIAN/control
		dpkg-deb -Znone -b /run/older /run/older.deb`)
	s.second.run(t, "stampede recv --raw news >/run/received 2>/dev/null & echo $! >/run/receiver; stampede wait news --timeout 5m")
	received := func() string { return s.second.run(t, "cat /run/received").stdout }
	sender := make(chan result, 1)
	go func() {
		sender <- s.first.try(`n=0; until [ -e /run/upgraded ]; do n=$((n + 1)); echo $n; sleep 0.01; done |
			tee /run/sent | stampede send --group news --lines`)
	}()
	s.second.Await(t, "the first message arrives", func() bool { return received() != "" })

	s.restartsThird(t, "dpkg -i /run/older.deb")
	s.third.keepsDaemon(t, "dpkg --unpack stampede_*.deb")
	s.restartsThird(t, "dpkg --configure -a")

	s.first.run(t, "touch /run/upgraded")
	(<-sender).wantSuccess(t)
	s.first.run(t, "stampede send --group news --wait end")
	s.second.Await(t, "the last message arrives", func() bool { return strings.Contains(received(), "end") })
	s.second.run(t, "kill $(cat /run/receiver); cat /run/received").wantOutput(t, s.first.run(t, "cat /run/sent").stdout+"\nend")
}

// Commands see the variables of the unit, from its file and from a drop-in.
func (s *site) unitVariables(t *testing.T) {
	s.third.run(t, `echo ' STAMPEDE_EXPECT = "1, 2, 3"' >>/etc/default/stampede; mkdir /etc/systemd/system/stampede.service.d`)
	s.third.write(t, "/etc/systemd/system/stampede.service.d/test.conf", "[Service]", `Environment=STAMPEDE_ID=9 "STAMPEDE_DETECT=300 ms"`)
	shown := s.third.run(t, "systemctl daemon-reload; stampede config show --origin")
	for _, line := range []string{"id = 3 # STAMPEDE_ID in /etc/default/stampede", "detect = '300ms' # STAMPEDE_DETECT in stampede.service"} {
		shown.want(t, slices.Contains(strings.Split(shown.stdout, "\n"), line), "the line %q", line)
	}
}

// If policy-rc.d forbids it, neither an upgrade nor a removal ends the daemon.
func (s *site) policy(t *testing.T) {
	s.third.write(t, "/usr/sbin/policy-rc.d", "#!/bin/sh", "exit 101")
	s.third.run(t, "chmod +x /usr/sbin/policy-rc.d")
	s.third.keepsDaemon(t, "dpkg -i stampede_*.deb; dpkg --remove stampede; dpkg -i stampede_*.deb")
	s.third.keepsDaemon(t, "rm /usr/sbin/policy-rc.d; stampede status")
}

// A version that refuses the settings names the wrong line, and the daemon goes on.
func (s *site) refusedSettings(t *testing.T) {
	s.third.keepsDaemon(t, "echo wrong = 1 >>/etc/stampede/stampede.toml; dpkg -i stampede_*.deb").wantInErrors(t, `unknown key "wrong"`)
}

// The scriptlets of the RPM work. Debian's rpm does not know the installed programs, hence --nodeps.
func (s *site) rpm(t *testing.T) {
	const reinstall = "rpm --reinstall --nodeps stampede-[0-9]*.rpm"
	s.third.run(t, "dpkg --purge stampede; rpm --install --nodeps stampede-[0-9]*.rpm; systemctl enable --quiet --now stampede")
	s.restartsThird(t, "STAMPEDE_ID=wrong "+reinstall)
	s.third.keepsDaemon(t, "echo STAMPEDE_MTU=wrong >>/etc/default/stampede; "+reinstall).wantInErrors(t, "STAMPEDE_MTU in /etc/default/stampede")
	s.third.run(t, "rpm --erase --nodeps stampede")
	s.third.wantNoDaemon(t)
	s.third.run(t, "test ! -e /usr/bin/stampede")
}

// With the archive beside the package, a second daemon ends, and the package leaves the service of /usr/local alone.
func (s *site) archive(t *testing.T) {
	m := s.second
	m.run(t, "tar -xf stampede-*.tar.gz --strip-components 1 -C /usr/local")
	m.fails(t, "/usr/local/bin/stampede daemon").wantInErrors(t, "another daemon")
	m.run(t, "systemctl daemon-reload; systemctl restart stampede")
	m.keepsDaemon(t, "dpkg -i stampede_*.deb; dpkg --remove stampede").wantInOutput(t, "/usr/local/lib/systemd/system/stampede.service")
}

// Removal leaves no daemon and no socket. The key stays until its owner removes it.
func (s *site) removal(t *testing.T) {
	m := s.first
	m.run(t, "dpkg --remove stampede")
	m.wantNoDaemon(t)
	m.run(t, "dpkg --purge stampede libevs-dev libevs4 python3-stampede").wantInOutput(t, "/etc/stampede/key")
	m.run(t, "rm -rf /etc/stampede /var/lib/stampede/state && userdel stampede")
	m.wantFiles(t, s.files)
	m.run(t, "cat /etc/passwd /etc/group").wantOutput(t, s.accounts)
}

// The package stampede-corosync replaces Corosync and restores it, but never under a running cluster.
func (s *site) corosync(t *testing.T) {
	m := s.third
	unit, err := os.ReadFile(filepath.Join(s.debian, "lib/systemd/system/corosync.service")) // the machine hides Debian's units
	testenv.Must(t, err)
	m.write(t, "/etc/systemd/system/corosync.service", string(unit))
	// This unit stands for Pacemaker's: it needs corosync.service, and uses a library at once.
	m.write(t, "/etc/systemd/system/user.service", "[Unit]", "Requires=corosync.service", "After=corosync.service",
		"[Service]", "Type=oneshot", "RemainAfterExit=yes", "ExecStart=/usr/sbin/corosync-cmapctl -g totem.cluster_name")
	m.run(t, `printf "system {\nsched_rr: no\nmove_to_root_cgroup: no\nallow_knet_handle_fallback: yes\n}\n" >>/etc/corosync/corosync.conf
		sed -i "s/127.0.0.1/10.88.0.3/; s/node1/$(uname -n)/" /etc/corosync/corosync.conf # or Corosync waits for DNS
		rm -rf /etc/stampede /etc/default/stampede /etc/systemd/system/stampede.service.d; systemctl daemon-reload`)
	m.install(t)
	m.startCorosync(t, "corosync") // for the files that it leaves
	m.run(t, "systemctl stop corosync")
	m.replaceCorosync(t, "dpkg -i stampede-corosync_*.deb", "dpkg --purge stampede-corosync")
	m.replaceCorosync(t, "rpm --install --nodeps stampede-corosync-*.rpm", "rpm --erase --nodeps stampede-corosync")
}

// replaceCorosync moves to Stampede and back, with the commands that install and remove stampede-corosync.
func (m machine) replaceCorosync(t *testing.T, install, remove string) {
	before := m.files(t)
	m.startCorosync(t, "corosync")
	m.fails(t, install).wantInErrors(t, "because Corosync runs")
	m.run(t, "corosync-cmapctl -g totem.cluster_name; systemctl stop corosync; "+install)
	m.startCorosync(t, "stampede")
	m.fails(t, remove).wantInErrors(t, "because the cluster runs on Stampede")
	m.fails(t, "systemctl start stampede.socket").wantInErrors(t, "Assertion")
	m.run(t, "corosync-cmapctl -g totem.cluster_name; systemctl stop corosync")
	m.fails(t, "systemctl is-failed corosync").wantOutput(t, "inactive")
	m.run(t, remove)
	m.startCorosync(t, "corosync")
	m.run(t, "systemctl stop corosync")
	m.wantFiles(t, before)
}

// startCorosync starts the unit that needs corosync.service, and checks which program corosync.service runs.
func (m machine) startCorosync(t *testing.T, program string) {
	t.Helper()
	m.run(t, "systemctl start user; basename $(readlink /proc/$(pidof corosync)/exe)").wantOutput(t, program)
}

const (
	showDaemon = "systemctl show --property MainPID --value stampede"
	showJobs   = "systemctl list-jobs --no-legend"
)

// daemon returns the process of stampede.service, which must run.
func (m machine) daemon(t *testing.T) string {
	t.Helper()
	r := m.run(t, showDaemon)
	return r.want(t, r.stdout != "0", "a running daemon").stdout
}

// keepsDaemon runs a script that must neither end the daemon nor ask systemd to restart it.
func (m machine) keepsDaemon(t *testing.T, script string) result {
	t.Helper()
	before := m.daemon(t)
	r := m.run(t, script)
	jobs, now := m.run(t, showJobs).stdout, m.run(t, showDaemon).stdout
	return r.want(t, jobs == "" && now == before, "the daemon %s and no jobs of systemd (got %s and %q)", before, now, jobs)
}

// restartsThird runs a script on the third machine, and waits until the daemon has restarted and the cluster is whole.
func (s *site) restartsThird(t *testing.T, script string) {
	t.Helper()
	s.third.restarts(t, script)
	s.onAll(t, "stampede wait --members 3 --timeout 5m")
}

// restarts runs a script, and waits until the daemon has restarted.
func (m machine) restarts(t *testing.T, script string) {
	t.Helper()
	before := m.daemon(t)
	m.run(t, script)
	m.Await(t, "the daemon has restarted after "+script, func() bool {
		now := m.run(t, showDaemon).stdout
		return now != before && now != "0" && m.run(t, showJobs).stdout == ""
	})
}

func (m machine) wantNoDaemon(t *testing.T) {
	t.Helper()
	m.fails(t, "pidof stampede")
	m.run(t, "test ! -e /run/stampede")
}

// files returns the sorted paths of the machine's files, without those that the system writes itself.
func (m machine) files(t *testing.T) []string {
	t.Helper()
	found := m.run(t, `find / /usr/lib/systemd/system -xdev \( -path /var/log -o -path /var/lib/dpkg -o -path /var/cache -o -path /var/lib/systemd \
		-o -path "/var/tmp/systemd-private-*" -o -path /host -o -path "/etc/*-" \) -prune -o -print`)
	return slices.Sorted(strings.SplitSeq(found.stdout, "\n"))
}

func (m machine) wantFiles(t *testing.T, before []string) {
	t.Helper()
	without := func(paths, others []string) []string {
		return slices.DeleteFunc(slices.Clone(paths), func(path string) bool {
			_, found := slices.BinarySearch(others, path)
			return found
		})
	}
	if now := m.files(t); !slices.Equal(now, before) {
		t.Fatalf("want the same files as before the installation\nleft behind: %q\nmissing: %q", without(now, before), without(before, now))
	}
}
