package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"stampede/internal/keyfile"
	"stampede/internal/testkit/testenv"
)

// A key that cannot be used is refused by all verbs that need it, in one line that names the
// setting and the file.
func TestBadKeys(t *testing.T) {
	testenv.NotShort(t)
	t.Parallel()
	key, dir := keyFile(t), t.TempDir()
	text, err := os.ReadFile(key)
	if err != nil {
		t.Fatal(err)
	}
	file := func(name string, text []byte, mode os.FileMode) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, text, mode); err != nil {
			t.Fatal(err)
		}
		if err := os.Chmod(path, mode); err != nil {
			t.Fatal(err)
		}
		return path
	}
	secret := strings.Fields(string(text[strings.Index(string(text), "stampede-key-1"):]))[2]
	for _, c := range []struct{ arg, says string }{
		{"--key " + file("readable", text, 0o644), "--key: key file " + dir + "/readable: others can use it"},
		{"--key " + file("empty", nil, 0o600), dir + "/empty: it is empty"},
		{"--key " + file("short", text[:len(text)-20], 0o600), dir + "/short: line 2: "},
		{"--key " + dir, dir + ": it is a directory"},
		{"--key " + dir + "/none", dir + "/none: there is no such file"},
		{"--key stampede-key-1=" + secret, "--key: there is no such file, and this may be a key"},
		{"--key " + secret, "--key: there is no such file, and this may be a key"},
		{"--config " + configFile(t, "id = 1\nkey = \"stampede-key-1 3288bef3 "+secret+"\"\n"), ":2: key: there is no such file, and this may be a key"},
		{"--config " + configFile(t, "id = 1\nkey = \""+secret+"\"\n"), ":2: key: there is no such file, and this may be a key"},
		{"--insecure --key " + key, "--insecure: there is a key"},
		{"--bind 192.0.2.1:5501", "key: missing, and other hosts can reach this processor: make a key with stampede keygen"},
		{"--config " + configFile(t, "id = 1\nkey = \"none\"\n"), ":2: key: key file "},
	} {
		arg := append(strings.Fields(c.arg), "--id", "1")
		if !strings.Contains(c.arg, "--config") {
			arg = append(arg, "--config=")
		}
		for verb, status := range map[string]int{"config check": failed, "config show": failed, "node": wrongUsage, "daemon": wrongUsage} {
			o := run(t, append(strings.Fields(verb), arg...)...)
			first, _, _ := strings.Cut(o.stderr, "\n")
			if o.status != status || !strings.Contains(first, c.says) || strings.Contains(o.stderr+o.stdout, secret) {
				t.Errorf("%s %s: status %d, want %d and %q: %s", verb, c.arg, o.status, status, c.says, o.stderr)
			}
		}
	}
}

// Root may check the settings of a daemon that runs as another user. So the result names the only
// user who can use the key file.
func TestConfigCheckNamesTheKeysOwner(t *testing.T) {
	testenv.NeedRoot(t) // to give the file away
	key := keyFile(t)
	for uid, name := range map[int]string{0: "root", 4711: "4711"} {
		if err := os.Chown(key, uid, 0); err != nil {
			t.Fatal(err)
		}
		o := run(t, "config", "check", "--config=", "--id=1", "--key", key)
		if want := "settings without a file: good if the daemon runs as " + name + ", who owns the key file\n"; o.stdout != want {
			t.Errorf("%+v, want %q", o, want)
		}
	}
}

// Processors with different keys do not find each other. Both say why, with the address of the
// other one.
func TestKeysThatDiffer(t *testing.T) {
	testenv.NotShort(t)
	t.Parallel()
	one, two := keyFile(t), keyFile(t)
	keys, err := keyfile.Read(one)
	if err != nil {
		t.Fatal(err)
	}
	more, err := keyfile.Read(two)
	if err != nil {
		t.Fatal(err)
	}
	changing := func(i, j int) string {
		all := append(keys[:1:1], more...)
		return testenv.TempFile(t, "key", keyfile.Format(all[i], all[j]))
	}
	first, second := keys[0].ID().String(), more[0].ID().String()
	const problem, together = "level=WARN msg=problem", "members=2"
	for name, c := range map[string]struct {
		flags [2][]string
		says  [2][]string // on one line
	}{
		"another key":       {[2][]string{{"--key", one}, {"--key", two}}, [2][]string{{problem, second}, {problem, first}}},
		"one in the clear":  {[2][]string{{"--key", one}, {"--insecure"}}, [2][]string{{problem, "in the clear"}, {problem, first, "no key"}}},
		"one without a key": {[2][]string{{"--key", one}, nil}, [2][]string{{problem, "the same key file"}, {problem, first, "no key"}}},
		"an old key":        {[2][]string{{"--key", one}, {"--key", changing(1, 0)}}, [2][]string{{together}, {together}}},
		"while it changes":  {[2][]string{{"--key", changing(0, 1)}, {"--key", changing(1, 0)}}, [2][]string{{together}, {together}}},
	} {
		t.Run(name, func(t *testing.T) {
			peers, nodes := loopbackPeers(t, 2), [2]*watched{}
			for i := range nodes {
				id := string(rune('1' + i))
				nodes[i] = watch(t, program(t, append(append([]string{"node", "--config=", "--id", id}, peers(i+1)...), c.flags[i]...)...))
			}
			for i, n := range nodes {
				if c.says[i] != nil {
					n.await(t, c.says[i]...)
				}
			}
			for _, n := range nodes {
				n.stop(t)
			}
		})
	}
}
