package main

import (
	"encoding/json"
	"strings"
	"testing"

	"stampede/internal/diagnose/doctor"
)

// checkJSON runs check and returns its findings by topic.
func checkJSON(t *testing.T, status int, arg ...string) map[string]doctor.Finding {
	t.Helper()
	o := run(t, append([]string{"check", "--json"}, arg...)...)
	var r struct{ Findings []doctor.Finding }
	if err := json.Unmarshal([]byte(o.stdout), &r); err != nil || o.status != status {
		t.Fatalf("%v: %+v", err, o)
	}
	all := map[string]doctor.Finding{}
	for _, f := range r.Findings {
		all[f.Topic] = f
	}
	return all
}

func TestCheckOfLoopback(t *testing.T) {
	file := configFile(t, "bind = \"127.0.0.1:5501\"\nmulticast = \"239.192.7.1:5500\"\nwait = \"spin\"\n")
	for _, arg := range [][]string{{"--config", file}, {"--interface", "lo"}, {"--bind", "127.0.0.1:0", "--peers", "127.0.0.1:5501"}} {
		all := checkJSON(t, 0, arg...)
		for _, topic := range []string{"receive-buffer", "gso", "cores", "quota", "clock"} {
			if f, ok := all[topic]; !ok || f.Found == "" {
				t.Errorf("%q: nothing of %s", arg, topic)
			}
		}
	}
	// Without a key the daemon would stay on this host, too.
	if f := checkJSON(t, 0, "--id", "1", "--multicast", "239.192.7.1:5500")["bind"]; f.Grade != doctor.Better || !strings.Contains(f.Found, "other hosts cannot reach") {
		t.Errorf("%+v", f)
	}
	if f := checkJSON(t, 0, "--config", file, "--gso", "off")["gso"]; f.Grade != doctor.Better || strings.Join(f.Change, "") != `gso = "auto"` {
		t.Errorf("%+v", f)
	}
}

func TestCheckTellsWhatWillNotWork(t *testing.T) {
	for says, arg := range map[string][]string{
		"no interface has the address": {"--bind", "192.0.2.1:0"},
		"nosuch0":                      {"--interface", "nosuch0"},
	} {
		if f := checkJSON(t, 1, arg...)["socket"]; f.Grade != doctor.Bad || !strings.Contains(f.Found, says) {
			t.Errorf("%q: %+v", arg, f)
		}
	}
	if o := run(t, "check", "--bind", "192.0.2.1:0"); o.status != 1 || !strings.Contains(o.stdout, "will not work    socket: ") {
		t.Errorf("%+v", o)
	}
}

// What the daemon says about the key, check says too.
func TestCheckOfKey(t *testing.T) {
	for arg, says := range map[string]string{
		"--bind 192.0.2.1:0":                     "key: missing, and other hosts can reach this processor: make a key",
		"--bind 127.0.0.1:0 --key none":          "--key: key file none: there is no such file",
		"--insecure --key " + keyFile(t):         "--insecure: there is a key",
		"--bind 192.0.2.1:0 --insecure":          "",
		"--bind 127.0.0.1:0":                     "",
		"--bind 192.0.2.1:0 --key " + keyFile(t): "",
	} {
		status := 0
		if says != "" || strings.Contains(arg, "192.0.2.1") { // which is not here
			status = 1
		}
		f := checkJSON(t, status, append(strings.Fields(arg), "--config=")...)["settings"]
		if !strings.Contains(f.Found, says) || (f.Found == "") != (says == "") {
			t.Errorf("%s: %+v, want %q", arg, f, says)
		}
		if says == "" {
			continue
		}
		if o := run(t, append([]string{"daemon", "--config=", "--id=1"}, strings.Fields(arg)...)...); o.status != wrongUsage || !strings.Contains(o.stderr, says) {
			t.Errorf("%s: the daemon says %+v, want %q", arg, o, says)
		}
	}
}

func TestCheckRefusesBadUsage(t *testing.T) {
	file := configFile(t, "id = 1\nbogus = 2\n")
	for _, arg := range []string{
		"x", "--bogus", "--mtu x", "--multicast 10.0.0.1:5500", "--config " + file, "--config " + file + "x", "--transport unicast",
		"--expect 1,1", "--expect 0,1", "--expect 2000", "--expect 3 --bind 127.0.0.1:0",
	} {
		if o := run(t, append([]string{"check"}, strings.Fields(arg)...)...); o.status != 2 || o.stdout != "" || !strings.HasPrefix(o.stderr, "stampede: ") {
			t.Errorf("%q: %+v", arg, o)
		}
	}
}
