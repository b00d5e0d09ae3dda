package ci

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"stampede/internal/testkit/container"
	"stampede/internal/testkit/testenv"
)

// TestPackagesUpgradeFromTheLastRelease upgrades a cluster of three host by host, under load and with unchanged settings.
// While the second host is upgraded, the key changes, too. The other two hosts keep the quorum, and lose no message.
func TestPackagesUpgradeFromTheLastRelease(t *testing.T) {
	dist := released(t)
	debian := emptyDebian(t)
	buildLastRelease(t, dist+"/last")
	booted := container.Boot(untilSignal(), t, debian, dist, dist, dist)
	container.Connect(t, booted...)
	s := &site{first: machine{booted[0]}, second: machine{booted[1]}, third: machine{booted[2]}}
	all := []machine{s.first, s.second, s.third}
	defer func() {
		for i, m := range all {
			if t.Failed() {
				t.Logf("the journal of machine %d:\n%s", i+1, m.Journal())
			}
		}
	}()
	s.onAll(t, "dpkg -i last/stampede_*.deb; echo 'expect = [1, 2, 3]' >>/etc/stampede/stampede.toml")
	s.formCluster(t)
	s.first.keepsDaemonForAReplicaUser(t)

	for i, m := range all {
		others := slices.Delete(slices.Clone(all), i, i+1)
		for _, o := range others {
			o.startListening(t)
		}
		sent := make(chan result, len(others))
		for name, o := range others {
			go func() { sent <- o.sendUntilUpgraded(name) }()
		}
		for name, o := range others {
			o.Await(t, "its first message returns", func() bool { return o.try(fmt.Sprintf("grep -q ^%d: /run/received", name)).err == nil })
		}

		upgrade := func() {
			m.run(t, "sha256sum /etc/stampede/* >/run/settings")
			m.restarts(t, "dpkg -i stampede_*.deb")
			s.onAll(t, "stampede wait --members 3 --timeout 5m")
			m.run(t, "cmp /proc/$("+showDaemon+")/exe /usr/bin/stampede; sha256sum --check --quiet /run/settings")
		}
		if i == 1 {
			s.changeKeyAround(t, upgrade)
		} else {
			upgrade()
		}

		for _, o := range others {
			o.run(t, "touch /run/upgraded")
		}
		for range others {
			(<-sent).wantSuccess(t)
		}
		m.run(t, "stampede send --group news --wait end")
		for _, o := range others {
			o.stopListening(t)
			o.wantQuorumThroughout(t)
		}
		order := others[0].run(t, "sha256sum </run/received").stdout
		for name, o := range others {
			o.run(t, fmt.Sprintf("grep ^%d: /run/received | cmp - /run/sent; sha256sum </run/received", name)).wantOutput(t, order)
		}
		t.Logf("host %d: %s messages during its upgrade", i+1, others[0].run(t, "wc -l </run/received").stdout)
	}
}

// keepsDaemonForAReplicaUser installs the new package while a user who is not in replica-users has joined a service's
// group. The new daemon would refuse that program, so the old one must go on.
func (m machine) keepsDaemonForAReplicaUser(t *testing.T) {
	m.run(t, `setpriv --reuid 61001 --regid stampede --clear-groups stampede recv 'kv#all' >/dev/null 2>&1 & echo $! >/run/replica
		stampede wait 'kv#all' --timeout 5m`)
	m.keepsDaemon(t, "dpkg -i stampede_*.deb").wantInErrors(t, "replica-users")
	m.run(t, "kill $(cat /run/replica)")
	m.Await(t, "the program has gone", func() bool { return m.try("stampede config check").err == nil })
}

// changeKeyAround changes the key, and calls halfway while all key files have both. The third host runs the last release, and
// so needs keys add.
func (s *site) changeKeyAround(t *testing.T, halfway func()) {
	old := s.first.run(t, "awk '/^stampede-key/ { print $2 }' /etc/stampede/key").stdout
	next := s.first.run(t, "stampede keygen /run/next.key").stdout
	line := s.first.run(t, "grep ^stampede-key /run/next.key").stdout
	s.onAll(t, "echo '"+line+"' >>/etc/stampede/key; stampede keys add")
	halfway()
	s.first.run(t, "stampede keys use "+next)
	s.onAll(t, "sed -i /"+old+"/d /etc/stampede/key")
	s.first.run(t, "stampede keys drop "+old)
	s.onAll(t, "stampede keys list >/run/keys; if grep -e "+old+" -e warning /run/keys; then exit 1; fi; grep -q "+next+" /run/keys")
}

// buildLastRelease fills a directory with the Debian packages of the newest release in the changelog.
func buildLastRelease(t *testing.T, dist string) {
	commit := onHost(t, "sed -nE '/^Released on .* as commit `/{s/.*`(.*)`.*/\\1/p;q}' CHANGELOG.md").stdout
	if onHost(t, `git cat-file -t "$1" || true`, commit).stdout != "commit" {
		testenv.Skip(t, "needs commit "+commit+", which a clone with all of the history has (git fetch --unshallow)")
	}
	onHost(t, `git clone -q --shared --no-checkout . "$TMPDIR/source"; cd "$TMPDIR/source"; git checkout -q "$1"
		CGO_ENABLED=0 go build -o "$TMPDIR/stampede" ./cmd/stampede
		DIST=$2 PROGRAM=$TMPDIR/stampede ARCHES=$(dpkg --print-architecture) KINDS=deb internal/release/build`, commit, dist)
}

// startListening records the messages of the group news, and the configurations.
func (m machine) startListening(t *testing.T) {
	m.run(t, `rm -f /run/upgraded /run/configurations
		stampede recv --raw news >/run/received 2>/dev/null & echo $! >/run/listeners
		stampede monitor --json >/run/configurations 2>/dev/null & echo $! >>/run/listeners
		stampede wait news --timeout 5m; until [ -s /run/configurations ]; do sleep 0.1; done`)
}

// stopListening waits for the message "end". It fails if a listener has ended early.
func (m machine) stopListening(t *testing.T) {
	m.Await(t, "the last message arrives", func() bool { return m.run(t, "tail -n 1 /run/received").stdout == "end" })
	m.run(t, "for pid in $(cat /run/listeners); do kill $pid; while kill -0 $pid 2>/dev/null; do sleep 0.1; done; done")
}

// sendUntilUpgraded sends bursts of numbered messages, such as "0:17" for the name 0, and records them.
func (m machine) sendUntilUpgraded(name int) result {
	return m.try(fmt.Sprintf(`n=0; until [ -e /run/upgraded ]; do seq -f %d:%%.0f $((n + 1)) $((n + 500)); n=$((n + 500)); sleep 0.05; done |
		tee /run/sent | stampede send --group news --lines`, name))
}

// wantQuorumThroughout checks that the recorded configurations show the restart of one host, and that each is quorate.
func (m machine) wantQuorumThroughout(t *testing.T) {
	t.Helper()
	r := m.run(t, "cat /run/configurations")
	var sizes []int
	for line := range strings.Lines(r.stdout) {
		var e struct {
			Event         string
			Configuration struct{ Members []json.RawMessage }
			Quorate       bool
		}
		testenv.Must(t, json.Unmarshal([]byte(line), &e))
		if e.Event == "regular" {
			sizes = append(sizes, len(e.Configuration.Members))
			r.want(t, e.Quorate, "only quorate configurations")
		}
	}
	r.want(t, slices.Equal(slices.Compact(sizes), []int{3, 2, 3}), "configurations of three, two and three members")
}
