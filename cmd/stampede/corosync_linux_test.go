package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"stampede/internal/proof/testenv"
)

// Host 1 admits host 2 by a reload, and removes it by another one while it runs.
func TestDaemonWithCorosyncConf(t *testing.T) {
	t.Parallel()
	dir, ports := t.TempDir(), testenv.FreePorts(t, "127.0.0.1", 2)
	write := func(name, totem string, ids ...int) string {
		text := fmt.Sprintf("quorum {;provider: corosync_votequorum;};totem {;version: 2;token: 60000;secauth: on;key: 0123456789abcdef;%s;", totem)
		for i, at := range ports {
			text += fmt.Sprintf("interface {;linknumber: %d;mcastport: %d;};", i, at.Port())
		}
		text += "};nodelist {;"
		for _, id := range ids {
			text += fmt.Sprintf("node {;nodeid: %d;ring0_addr: 127.0.0.%[1]d;ring1_addr: 127.0.1.%[1]d;};", id)
		}
		path := filepath.Join(dir, name)
		testenv.Must(t, os.WriteFile(path, []byte(strings.ReplaceAll(text+"}", ";", "\n")), 0o600))
		return path
	}
	file := write("1.conf", "", 1)
	first := watch(t, program(t, "daemon", "--corosync-conf", file, "--id", "1", "--daemon-socket", dir+"/1"))
	first.await(t, "msg=ready")
	second := watch(t, program(t, "daemon", "--corosync-conf", write("2.conf", "", 1, 2), "--id", "2", "--daemon-socket", dir+"/2"))
	first.await(t, "is not in the list of the cluster's hosts")

	for totem, want := range map[string]string{"token: soon": "1.conf:9: totem.token", "crypto_cipher: none;crypto_hash: none": "cannot change the authkey"} {
		write("1.conf", totem, 1, 2)
		if o := run(t, "reload", "--socket", dir+"/1"); o.status == 0 || !strings.Contains(o.stderr, want) {
			t.Errorf("%s: %+v", totem, o)
		}
	}
	write("1.conf", "", 1, 2)
	if o := run(t, "reload", "--socket", dir+"/1"); o.status != 0 || strings.Contains(o.stdout, "restart") {
		t.Errorf("a new host: %+v", o)
	}
	first.await(t, `msg=quorate members="[1 2]" votes=2 needed=2`)
	write("1.conf", "token: 50000", 1)
	first.signal(t, syscall.SIGHUP)
	first.await(t, `only when the daemon is restarted" keys=[detect]`)
	first.await(t, `msg=quorate members=[1] votes=1 needed=1`)
	for _, w := range []*watched{first, second} {
		w.signal(t, syscall.SIGTERM)
		if log, err := w.end(); err != nil || strings.Contains(log, "0123456789abcdef") {
			t.Errorf("%v: %s", err, log)
		}
	}

	if o := run(t, "config", "check", "--corosync-conf", file, "--id", "1", "--insecure"); o.status == 0 || !strings.Contains(o.stderr, "decides on insecure") {
		t.Errorf("a flag against the file: %+v", o)
	}
}
