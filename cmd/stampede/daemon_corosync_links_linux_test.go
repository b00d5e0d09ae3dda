package main

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"stampede/internal/testkit/testenv"
)

// A daemon starts with such a link, and keeps it through reloads. Once it is removed, no reload adds it again.
func TestLinkOfAnotherIPVersionIsNamedAndNeverAdded(t *testing.T) {
	testenv.OnRequest(t)
	t.Parallel()
	dir, port := t.TempDir(), testenv.FreePorts(t, "127.0.0.1", 1)[0].Port()
	write := func(link string) {
		text := fmt.Sprintf("totem {;version: 2;token: 70000;cluster_name: c%d;interface {;mcastport: %[1]d;};};"+
			"nodelist {;node {;nodeid: 1;ring0_addr: 127.0.0.1;%s;};node {;nodeid: 2;ring0_addr: 127.0.0.2;};}", port, link)
		testenv.Must(t, os.WriteFile(dir+"/conf", []byte(strings.ReplaceAll(text, ";", "\n")), 0o600))
	}
	const link, pauseNote = "ring1_addr: ::1", "token: 120000"
	write(link)
	flags := []string{"--corosync-conf", dir + "/conf", "--id", "1", "--daemon-socket", dir + "/s"}
	if o := run(t, append([]string{"config", "check"}, flags...)...); !strings.Contains(o.stderr, pauseNote) {
		t.Errorf("config check: %+v", o)
	}
	daemon := watch(t, program(t, append([]string{"daemon"}, flags...)...))
	daemon.await(t, pauseNote)
	daemon.await(t, "msg=ready")
	for _, step := range []struct {
		link           string
		refused, named bool
	}{{link, false, true}, {"", false, false}, {link, true, false}, {link, true, false}} {
		write(step.link)
		reload, status := run(t, "reload", "--socket", dir+"/s"), run(t, "status", "--socket", dir+"/s")
		if (reload.status != 0) != step.refused || strings.Contains(status.stdout, "link not used") != step.named {
			t.Errorf("%+v: %+v, %+v", step, reload, status)
		}
	}
}

func TestLinkWithTheHighestPriorityComesFirst(t *testing.T) {
	const text = "totem {;version: 2;interface {;linknumber: 1;knet_link_priority: %d;};};" +
		"nodelist {;node {;nodeid: 1;ring0_addr: 127.0.0.1;ring1_addr: 127.0.1.1;};};"
	for priority, first := range []string{"127.0.0.1:5405", "127.0.0.1:5405", "127.0.1.1:5406"} {
		path := testenv.TempFile(t, "conf", fmt.Appendf(nil, strings.ReplaceAll(text, ";", "\n"), priority))
		if o := run(t, "config", "show", "--corosync-conf", path, "--id", "1"); !strings.Contains(o.stdout, "['"+first) {
			t.Errorf("with the priority %d for ring 1, bind must begin with %s: %+v", priority, first, o)
		}
	}
}
