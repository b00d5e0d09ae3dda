package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"stampede/internal/testkit/container"
	"stampede/internal/testkit/testenv"
)

// TestInstallBySSH runs examples/ssh/install.sh on the first of three machines, which have a systemd and an sshd of their own.
func TestInstallBySSH(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	testenv.NeedCommand(t, "ssh", "ssh-keygen", "/usr/sbin/sshd")
	var machines []*machine
	for range 3 {
		machines = append(machines, boot(t))
	}
	first := machines[0]
	container.Connect(t, first.Machine, machines[1].Machine, machines[2].Machine)
	first.does(t, "ssh-keygen -q -t ed25519 -N '' -f key")
	for _, m := range machines {
		for _, name := range []string{"key", "key.pub"} {
			text, err := os.ReadFile(filepath.Join(first.given, name))
			testenv.Must(t, err)
			testenv.Must(t, os.WriteFile(filepath.Join(m.given, name), text, 0o600))
		}
		config := "HostKey /mnt/key\nAuthorizedKeysFile /mnt/key.pub\nStrictModes no\nPermitRootLogin yes\nUsePAM no\nPidFile none\nSetEnv " + asProgram + "=1\n"
		testenv.Must(t, os.WriteFile(filepath.Join(m.given, "sshd_config"), []byte(config), 0o600))
		m.does(t, "mkdir -p /run/sshd; systemctl set-environment STAMPEDE_DETECT=20s "+asProgram+"=1; systemd-run --quiet /usr/sbin/sshd -D -f /mnt/sshd_config")
	}
	testenv.Must(t, os.CopyFS(filepath.Join(first.given, "examples"), os.DirFS("../../examples")))
	program, err := os.ReadFile(os.Args[0])
	testenv.Must(t, err)
	testenv.Must(t, os.WriteFile(filepath.Join(first.given, "stampede"), program, 0o755))
	first.does(t, `mkdir -p /root/.ssh
		printf 'IdentityFile /mnt/key\nStrictHostKeyChecking no\nUserKnownHostsFile /dev/null\nLogLevel ERROR\nConnectionAttempts 60\n' >/root/.ssh/config`)

	const install = "sh examples/ssh/install.sh "
	first.does(t, install+"node1 node2")
	first.does(t, install+"node1 node2 node3") // an upgrade, and another host
	for _, m := range machines {
		m.Await(t, "it has all members", func() bool { return m.does(t, members) == "1\n2\n3\n" })
	}
	machines[1].does(t, "echo >>/etc/stampede/stampede.toml")
	if o := first.run(t, install+"node2"); o.status != 1 || !strings.Contains(o.stderr, "other settings") {
		t.Errorf("with the default settings: %+v", o)
	}
	if o := first.run(t, "rm stampede.key; "+install+"node2"); o.status != 1 || !strings.Contains(o.stderr, "another key") {
		t.Errorf("with another key: %+v", o)
	}
}
