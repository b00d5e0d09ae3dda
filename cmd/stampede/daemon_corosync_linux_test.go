package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"stampede/internal/daemon"
	"stampede/internal/testkit/rig"
	"stampede/internal/testkit/testenv"
)

// Host 1 admits host 2 by a reload, and removes it by another one while it runs.
func TestDaemonWithCorosyncConf(t *testing.T) {
	t.Parallel()
	dir, ports := t.TempDir(), testenv.FreePorts(t, "127.0.0.1", 2)
	write := func(name, totem string, ids ...int) string {
		text := fmt.Sprintf("quorum {;provider: corosync_votequorum;};totem {;version: 2;token: 60000;secauth: on;key: 0123456789abcdef;%s;", totem)
		text += fmt.Sprintf("cluster_name: c%d;", ports[0].Port()) // the name and the id are a lock for the whole host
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

	for totem, want := range map[string]string{"token: soon": "1.conf:9: totem.token", "crypto_cipher: none;crypto_hash: none": "cannot change insecure"} {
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
	first.await(t, `msg=quorate members=[1] votes=1 needed=1`)
	if changed := `"failure timeout changed" detect=50s`; !strings.Contains(first.log.String(), changed) {
		first.await(t, changed) // the two lines can come in either order
	}
	for _, w := range []*watched{first, second} {
		w.signal(t, syscall.SIGTERM)
		if log, err := w.end(); err != nil || strings.Contains(log, "0123456789abcdef") {
			t.Errorf("%v: %s", err, log)
		}
	}

	if o := run(t, "config", "check", "--corosync-conf", file, "--id", "1", "--insecure"); o.status == 0 || !strings.Contains(o.stderr, "decides on insecure") {
		t.Errorf("a flag against the file: %+v", o)
	}
	if o := run(t, "daemon", "--corosync-conf", file, "--id", "1", "--crash-notice"); o.status != wrongUsage || !strings.Contains(o.stderr, "fencing") {
		t.Errorf("a crash notice: %+v", o)
	}
}

func TestReloadAppliesOrNamesEachChange(t *testing.T) {
	testenv.OnRequest(t)
	t.Parallel()
	dir, port := t.TempDir(), testenv.FreePorts(t, "127.0.0.1", 1)[0].Port()
	write := func(id, totem string) (flags []string) {
		if !strings.Contains(totem, "cluster_name") {
			totem += fmt.Sprint(";cluster_name: c", port)
		}
		text := fmt.Sprintf("totem {;version: 2;token: 60000;secauth: on;%s;interface {;mcastport: %d;};};nodelist {;"+
			"node {;nodeid: 11;ring0_addr: 127.0.0.1;};node {;nodeid: 12;ring0_addr: 127.0.0.2;};}", totem, port)
		testenv.Must(t, os.WriteFile(dir+"/"+id+".conf", []byte(strings.ReplaceAll(text, ";", "\n")), 0o600))
		return []string{"--corosync-conf", dir + "/" + id + ".conf", "--id", id, "--daemon-socket", dir + "/" + id}
	}
	start := func(id, totem string) *watched {
		return watch(t, program(t, append([]string{"daemon"}, write(id, totem)...)...))
	}
	want := func(o outcome, texts ...string) {
		t.Helper()
		wantParts(t, strings.Join(strings.Fields(o.stdout+o.stderr), " "), texts...)
	}
	const oldKey, newKey = "key: 0123456789abcdef", "key: fedcba9876543210"
	first, second := start("11", oldKey), start("12", oldKey)
	first.await(t, "kind=regular", "members=2")

	flags := write("11", newKey+";cluster_name: other")
	want(run(t, append([]string{"config", "check"}, flags...)...), "cluster (cluster_name in corosync.conf) differs from the running daemon", daemon.StopAllHosts, "good")
	want(run(t, "reload", "--socket", dir+"/11"), "cannot change cluster", daemon.StopAllHosts)
	want(run(t, "status", "--socket", dir+"/11"), "needs restart cluster", "reload failed", daemon.StopAllHosts)

	write("11", newKey)
	run(t, "reload", "--socket", dir+"/11")
	o := run(t, "status", "--socket", dir+"/11")
	if want(o, "waits until all members have it"); strings.Contains(o.stdout, "restart") || strings.Contains(o.stdout, "failed") {
		t.Errorf("after a good reload: %+v", o)
	}
	second.signal(t, syscall.SIGTERM)
	second.end()
	start("12", newKey).await(t, "kind=regular", "members=2")
}

// The node list has given id 22 to the host 127.0.0.3, and its predecessor starts first.
func TestRemovedHostStaysOutOfAStrictCluster(t *testing.T) {
	t.Parallel()
	dir, port := t.TempDir(), testenv.FreePorts(t, "127.0.0.1", 1)[0].Port()
	start := func(name, id, second string) *watched {
		text := fmt.Sprintf("totem {;version: 2;token: 60000;cluster_name: c%d;block_unlisted_ips: yes;interface {;mcastport: %[1]d;};};nodelist {;"+
			"node {;nodeid: 21;ring0_addr: 127.0.0.1;};node {;nodeid: 22;ring0_addr: %s;};}", port, second)
		path := filepath.Join(dir, name)
		testenv.Must(t, os.WriteFile(path+".conf", []byte(strings.ReplaceAll(text, ";", "\n")), 0o600))
		return watch(t, program(t, "daemon", "--corosync-conf", path+".conf", "--id", id, "--daemon-socket", path))
	}
	first, removed := start("first", "21", "127.0.0.3"), start("removed", "22", "127.0.0.2")
	first.await(t, "127.0.0.2", "is ignored")
	rig.Until(t, "status names the removed host", func() bool {
		s := daemonStatus(t, dir+"/first")
		return s.Present == 1 && strings.Contains(s.Advice, fmt.Sprintf("127.0.0.2:%d is ignored", port))
	})
	removed.signal(t, syscall.SIGKILL) // only one daemon on a machine can have the id
	removed.end()
	start("successor", "22", "127.0.0.3").await(t, "kind=regular", "members=2")
}

func TestCorosyncConfThatOmitsEncryptionAdmitsNobodyElse(t *testing.T) {
	t.Parallel()
	port, dir := testenv.FreePorts(t, "127.0.0.1", 1)[0].Port(), t.TempDir()
	arguments := func(totem, address string) []string {
		text := fmt.Sprintf("totem {;version: 2;cluster_name: c%d;%s;interface {;mcastport: %[1]d;};};system {;sched_rr: no;};"+
			"nodelist {;node {;nodeid: 1;ring0_addr: %[3]s;};};", port, totem, address)
		testenv.Must(t, os.WriteFile(dir+"/conf", []byte(strings.ReplaceAll(text, ";", "\n")), 0o600))
		return []string{"--corosync-conf", dir + "/conf", "--id", "1", "--daemon-socket", dir + "/s"}
	}
	for verb, status := range map[string]int{"config check": failed, "daemon": wrongUsage} {
		if o := run(t, append(strings.Fields(verb), arguments("", "192.0.2.1")...)...); o.status != status || !strings.Contains(o.stderr, "crypto_cipher: none") {
			t.Errorf("%s: %+v", verb, o)
		}
	}
	if o := run(t, append([]string{"config", "check"}, arguments("crypto_cipher: none", "192.0.2.1")...)...); o.status != 0 {
		t.Errorf("with the line that the error names: %+v", o)
	}

	watch(t, program(t, append([]string{"daemon"}, arguments("", "127.0.0.1")...)...)).await(t, "msg=ready")
	if daemonStatus(t, dir+"/s").Network.Key == "" {
		t.Error("on loopback, the daemon does not encrypt")
	}
	for _, totem := range []string{"crypto_cipher: none", "secauth: on;key: 0123456789abcdef"} {
		arguments(totem, "127.0.0.1")
		if o := run(t, "reload", "--socket", dir+"/s"); o.status == 0 || !strings.Contains(o.stderr, "cannot change insecure") {
			t.Errorf("a reload with %s: %+v", totem, o)
		}
	}
}
