package main

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"stampede/internal/testkit/testenv"
)

// serviceFile is the configuration of a service, one of two daemons. Its detect is longer
// than any test: if the other one continues alone, this one has left in order.
const serviceFile = `
cluster = "test"
id = 1
expect = [1, 2]
start-together = true
bind = "127.0.0.1:5501"
peers = ["127.0.0.1:5501", "127.0.0.1:5502"]
detect = "10m"
beacon = "150ms"
heartbeat = "20ms"
key = "/etc/stampede/key"
`

// inSystemd is a machine in which the daemon is installed as docs/install.md says.
type inSystemd struct {
	*machine
}

// TestServiceUnderSystemd runs the units of examples/systemd under a real manager.
func TestServiceUnderSystemd(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	s := &inSystemd{boot(t)}
	s.give(t)
	for _, step := range []struct {
		name string
		f    func(*testing.T)
	}{
		{"install", s.install}, {"reload", s.reload}, {"bad reload", s.badReload}, {"watchdog", s.watchdog}, {"stop", s.stop}, {"activation", s.activation},
		{"long stop", s.longStop}, {"settings", s.badSettings}, {"join", s.badAddress}, {"no socket unit", s.ownSocket}, {"raw socket", s.rawSocket},
	} {
		if !t.Run(step.name, step.f) {
			return // the next one begins where it ended
		}
	}
}

// give copies what is to be installed to the machine.
func (s *inSystemd) give(t *testing.T) {
	t.Helper()
	self, err := os.Executable()
	if err == nil {
		err = os.CopyFS(filepath.Join(s.given, "examples/systemd"), os.DirFS(unitDir))
	}
	var program []byte
	if err == nil {
		program, err = os.ReadFile(self)
	}
	if err == nil {
		err = os.WriteFile(filepath.Join(s.given, "stampede"), program, 0o755)
	}
	if err == nil {
		err = os.WriteFile(filepath.Join(s.given, "examples/stampede.toml"), []byte(serviceFile), 0o600)
	}
	if err == nil {
		err = os.Chmod(s.given, 0o755)
	}
	if err != nil {
		t.Fatal(err)
	}
	s.does(t, "useradd alice; useradd bob; echo "+asProgram+"=1 > /etc/default/stampede")
	// What make install and the archive bring
	s.does(t, "install stampede /usr/local/bin; install -D -m 644 examples/stampede.toml /usr/local/share/doc/stampede/host.toml")
	s.does(t, "install -D -m 644 -t "+installedUnits+" examples/systemd/stampede.*")
	// A busy machine may not start the daemon often enough within the unit's interval to reach its limit.
	s.does(t, "sed -i 's/^TriggerLimitIntervalSec=.*/TriggerLimitIntervalSec=1h/' "+installedUnits+"/stampede.socket")
}

// installedUnits is a directory of the machine.
const installedUnits = "/usr/local/lib/systemd/system"

// installation returns the commands in docs/install.md with which a daemon starts after its files were copied to
// /usr/local.
func installation(t *testing.T) (commands string) {
	t.Helper()
	text, err := os.ReadFile("../../docs/install.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, first := range []string{"tar -xf ", "apt install "} { // instead of this line, the test copies the files
		_, block, found := strings.Cut(string(text), "\n```\n"+first)
		block, _, closed := strings.Cut(block, "```\n")
		_, rest, _ := strings.Cut(block, "\n")
		if !found || !closed || rest == "" {
			t.Fatalf("docs/install.md has no commands after %s", first)
		}
		commands += rest
	}
	return commands
}

// properties returns the output of systemctl show.
func (s *inSystemd) properties(t *testing.T) map[string]string {
	t.Helper()
	all := map[string]string{}
	for line := range strings.Lines(s.does(t, "systemctl show stampede.service")) {
		key, value, _ := strings.Cut(strings.TrimSpace(line), "=")
		all[key] = value
	}
	return all
}

// is fails unless properties have values.
func (s *inSystemd) is(t *testing.T, want map[string]string) {
	t.Helper()
	all := s.properties(t)
	for key, value := range want {
		if all[key] != value {
			t.Errorf("%s=%s, want %s\n%s", key, all[key], value, s.Journal())
		}
	}
}

// awaitLog waits until a command prints all of the texts. The journal gets a line some time after it was written.
func (s *inSystemd) awaitLog(t *testing.T, command string, texts ...string) {
	t.Helper()
	for _, text := range texts {
		s.Await(t, command+" prints "+text, func() bool { return strings.Contains(s.does(t, command), text) })
	}
}

// as returns a command that runs as a user, with the user's groups.
func as(user, command string) string {
	return "setpriv --reuid=" + user + " --regid=" + user + " --init-groups " + command
}

// members prints the ids of the members, one a line.
const members = "stampede members | grep -v missing | tail -n +2 | cut -d ' ' -f 1"

// The service is ready when the daemon is in a configuration and accepts clients.
func (s *inSystemd) install(t *testing.T) {
	install := s.command(installation(t))
	w := watch(t, install)
	s.Await(t, "it waits for processor 2", func() bool {
		o := s.run(t, "systemctl show --property StatusText stampede.service")
		return o.stdout == "StatusText=waiting for the first configuration\n"
	})
	s.is(t, map[string]string{"ActiveState": "activating", "SubState": "start"})
	s.does(t, "install -m 400 /etc/stampede/key /run/other.key") // root uses no key that another user can replace
	s.does(t, `systemd-run --quiet --unit other --setenv=`+asProgram+`=1 stampede daemon --config /mnt/examples/stampede.toml --id 2 --key /run/other.key --bind 127.0.0.1:5502 --daemon-socket /run/other`)
	if log, err := w.end(); err != nil {
		t.Fatalf("%v: %s\n%s", err, log, s.Journal())
	}
	s.is(t, map[string]string{"ActiveState": "active", "StatusText": "serving /run/stampede/stampede.sock", "NRestarts": "0"})
	if got := s.does(t, as("alice", members)); got != "1\n2\n" {
		t.Errorf("%q", got)
	}
	for _, command := range []string{as("bob", "stampede status"), as("alice", "stampede monitor --all"), as("alice", "stampede leave")} {
		if o := s.run(t, command); o.status != notAllowed {
			t.Errorf("%s: %+v", command, o)
		}
	}
}

func (s *inSystemd) reload(t *testing.T) {
	for _, level := range []string{"debug", "warn", "debug", "info"} {
		s.does(t, "printf '[daemon]\nlog-level = \""+level+"\"\n' | cat examples/stampede.toml - > /etc/stampede/stampede.toml; systemctl reload stampede.service")
		if got := s.does(t, as("alice", "stampede log-level")); got != strings.ToUpper(level)+"\n" {
			t.Errorf("behind the reload it is %q, want %s", got, level)
		}
	}
}

// systemctl reload fails if the daemon's reload fails, and the daemon continues.
func (s *inSystemd) badReload(t *testing.T) {
	s.does(t, "cp /etc/stampede/stampede.toml /mnt/good; echo 'colour = 1' > /etc/stampede/stampede.toml")
	if o := s.run(t, "systemctl reload stampede.service"); o.status == 0 {
		t.Errorf("%+v", o)
	}
	all := s.properties(t)
	if all["ActiveState"] != "active" || !strings.Contains(all["StatusText"], `stampede.toml:1: unknown key "colour"`) {
		t.Errorf("%s %s", all["ActiveState"], all["StatusText"])
	}
	s.does(t, "cp /mnt/good /etc/stampede/stampede.toml; systemctl reload stampede.service")
	s.is(t, map[string]string{"ActiveState": "active", "StatusText": "serving /run/stampede/stampede.sock"})
}

// override changes options of the service.
func (s *inSystemd) override(t *testing.T, option string) {
	t.Helper()
	s.does(t, "mkdir -p /etc/systemd/system/stampede.service.d; printf '[Service]\n"+option+"\n' > /etc/systemd/system/stampede.service.d/test.conf; systemctl daemon-reload")
}

// The watchdog ends a daemon that gives no signs of life.
func (s *inSystemd) watchdog(t *testing.T) {
	s.override(t, "WatchdogSec=10s")
	s.does(t, "systemctl restart stampede.service")
	before := s.properties(t)
	if before["WatchdogUSec"] != "10s" {
		t.Fatalf("WatchdogUSec=%s", before["WatchdogUSec"])
	}
	micros := func(p map[string]string, key string) int {
		n, err := strconv.Atoi(p[key])
		if err != nil {
			t.Fatalf("%s=%q", key, p[key])
		}
		return n
	}
	const sign, begin = "WatchdogTimestampMonotonic", "ActiveEnterTimestampMonotonic"
	s.Await(t, "it gave signs of life for longer than the watchdog waits", func() bool {
		now := s.properties(t)
		return micros(now, sign)-micros(now, begin) > 11_000_000
	})
	s.is(t, map[string]string{"MainPID": before["MainPID"], "NRestarts": "0", "ActiveState": "active"})

	s.does(t, "systemctl kill --kill-whom=main --signal=STOP stampede.service")
	s.Await(t, "it was started again", func() bool {
		now := s.properties(t)
		return now["MainPID"] != before["MainPID"] && now["ActiveState"] == "active"
	})
	s.is(t, map[string]string{"NRestarts": "1"})
	s.awaitLog(t, "journalctl --no-pager --unit stampede.service", "Watchdog timeout")
	if got := s.does(t, as("alice", members)); got != "1\n2\n" {
		t.Errorf("%q", got)
	}
}

// The daemon leaves the cluster before it ends, and the socket remains for the next one.
func (s *inSystemd) stop(t *testing.T) {
	s.does(t, "systemctl stop stampede.service")
	s.is(t, map[string]string{"ActiveState": "inactive", "Result": "success", "ExecMainCode": "1", "ExecMainStatus": "0"})
	s.Await(t, "the other is alone", func() bool { return s.does(t, "STAMPEDE_SOCKET=/run/other "+members) == "2\n" })
}

// The first client starts it.
func (s *inSystemd) activation(t *testing.T) {
	other := s.command("STAMPEDE_SOCKET=/run/other stampede recv news --count 1 --json")
	var got strings.Builder
	other.Stdout, other.Stderr = &got, &got
	if err := other.Start(); err != nil {
		t.Fatal(err)
	}
	s.Await(t, "the other's client has joined", func() bool {
		return strings.Contains(s.does(t, "STAMPEDE_SOCKET=/run/other stampede groups"), "news")
	})
	s.is(t, map[string]string{"ActiveState": "inactive"})
	s.does(t, as("alice", "stampede send --group news --wait hello"))
	// The daemon admits clients before it tells systemd that it is ready.
	s.Await(t, "it is active", func() bool { return s.properties(t)["ActiveState"] == "active" })
	if err := other.Wait(); err != nil || !strings.Contains(got.String(), `"sender":1,`) || !strings.Contains(got.String(), `"text":"hello"`) {
		t.Errorf("%v: %s", err, &got)
	}
}

// A stop that waits for a paused host outlasts TimeoutStopSec, and is not killed.
func (s *inSystemd) longStop(t *testing.T) {
	s.override(t, "TimeoutStopSec=4s")
	s.does(t, "systemctl kill --signal=STOP other; stampede send --group news last; systemctl stop --no-block stampede.service; sleep 6")
	s.is(t, map[string]string{"ActiveState": "deactivating", "SubState": "stop-sigterm"})
	s.does(t, "systemctl kill --signal=CONT other; systemctl stop stampede.service")
	s.is(t, map[string]string{"ActiveState": "inactive", "Result": "success", "ExecMainCode": "1", "ExecMainStatus": "0"})
}

// With wrong settings the service fails and is not restarted.
func (s *inSystemd) badSettings(t *testing.T) {
	s.does(t, "systemctl stop stampede.service; printf 'id = 1\ndetect = \"1ms\"\n' > /etc/stampede/stampede.toml")
	if o := s.run(t, "systemctl start stampede.service"); o.status == 0 {
		t.Errorf("%+v", o)
	}
	const why = "daemon: settings: /etc/stampede/stampede.toml:2: detect: 1ms is not within 10ms to 10m0s"
	all := s.properties(t)
	if all["ActiveState"] != "failed" || all["ExecMainStatus"] != "2" || all["NRestarts"] != "0" || !strings.HasPrefix(all["StatusText"], why) {
		t.Errorf("%s %s %s %s", all["ActiveState"], all["ExecMainStatus"], all["NRestarts"], all["StatusText"])
	}
	for _, command := range []string{"systemctl status stampede.service || true", "journalctl --no-pager --unit stampede.service -p err --lines 20"} {
		s.awaitLog(t, command, why)
	}
	// A program that connects starts it again, but not for ever.
	if o := s.run(t, "stampede status"); o.status != noDaemon || !strings.Contains(o.stderr, "systemctl status stampede") {
		t.Errorf("%+v", o)
	}
}

// After other failures the service is restarted.
func (s *inSystemd) badAddress(t *testing.T) {
	s.override(t, "RestartSec=10min")
	s.does(t, "sed 's/127.0.0.1:5501\"$/192.0.2.1:5501\"/' examples/stampede.toml > /etc/stampede/stampede.toml")
	if o := s.run(t, "systemctl start stampede.service"); o.status == 0 {
		t.Errorf("%+v", o)
	}
	all := s.properties(t)
	if all["SubState"] != "auto-restart" || all["ExecMainStatus"] != "1" || !strings.HasPrefix(all["StatusText"], "daemon: join: ") {
		t.Errorf("%s %s %s", all["SubState"], all["ExecMainStatus"], all["StatusText"])
	}
	s.does(t, "systemctl stop stampede.service; cp examples/stampede.toml /etc/stampede")
}

// Without the socket unit the daemon makes and removes the socket.
func (s *inSystemd) ownSocket(t *testing.T) {
	s.does(t, "systemctl disable --now stampede.socket; rm "+installedUnits+"/stampede.socket; systemctl daemon-reload; systemctl start stampede.service")
	if got := s.does(t, "stat -c '%U %G %a' /run/stampede/stampede.sock"); got != "stampede stampede 660\n" {
		t.Errorf("%q", got)
	}
	if got := s.does(t, as("alice", members)); got != "1\n2\n" {
		t.Errorf("%q", got)
	}
	s.does(t, "systemctl stop stampede.service; test ! -e /run/stampede/stampede.sock")
}

// The unit has the lines that a raw socket needs.
func (s *inSystemd) rawSocket(t *testing.T) {
	s.does(t, `ip link add va type veth peer name vb; ip link set vb up; ip link set va up; ip address add 10.9.0.1/24 dev va
printf 'cluster = "raw"\nid = 1\nbind = "10.9.0.1:5501"\nmulticast = "239.192.7.9:5501"\nsocket = "raw"\nkey = "/etc/stampede/key"\n' > /etc/stampede/stampede.toml`)
	start := func(logs ...string) {
		t.Helper()
		s.does(t, "systemctl daemon-reload; systemctl restart stampede.service")
		s.awaitLog(t, "journalctl --no-pager _SYSTEMD_INVOCATION_ID=$(systemctl show --value --property InvocationID stampede.service)", logs...)
	}
	start("raw=false", "RestrictAddressFamilies")
	s.does(t, `sed -i -E 's/^#([A-Za-z]+=)/\1/' `+installedUnits+`/stampede.service`)
	start("raw=true")
}
