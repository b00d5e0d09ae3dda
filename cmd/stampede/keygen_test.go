package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"stampede/internal/keyfile"
	"stampede/internal/testkit/testenv"
)

func TestKeygen(t *testing.T) {
	path := filepath.Join(t.TempDir(), "cluster.key")
	o := run(t, "keygen", path)
	keys, err := keyfile.Read(path)
	if err != nil || o.status != 0 || o.stderr != "" || o.stdout != keys[0].ID().String()+"\n" {
		t.Fatalf("%+v, %v", o, err)
	}
	if o := run(t, "keygen", path); o.status != failed || o.stdout != "" || o.stderr != "stampede: keygen: key file "+path+": it exists, and is not replaced: choose another name\n" {
		t.Errorf("%+v", o)
	}
	if o := run(t, "keygen", path, "x"); o.status != wrongUsage || !strings.Contains(o.stderr, "unexpected argument") {
		t.Errorf("%+v", o)
	}
}

// In a clone, a new key is not one "git add --all" away from being published.
func TestKeygenInAClone(t *testing.T) {
	testenv.NeedCommand(t, "git")
	clone := t.TempDir()
	below := filepath.Join(clone, "with *")
	testenv.Must(t, os.Mkdir(below, 0o777))
	git := func(arg ...string) string {
		return testenv.Output(t, exec.Command("git", append([]string{"-C", clone}, arg...)...))
	}
	git("init", "--quiet")
	exclude := filepath.Join(clone, ".git", "info", "exclude")
	testenv.Must(t, os.WriteFile(exclude, []byte("*.log"), 0o666)) // without a line break at the end
	for _, path := range []string{filepath.Join(clone, "stampede.key"), filepath.Join(below, "a [1]")} {
		if o := run(t, "keygen", path); o.status != 0 || !strings.Contains(o.stderr, "git ignores "+filepath.Base(path)) {
			t.Errorf("%+v", o)
		}
	}
	testenv.Must(t, os.Remove(filepath.Join(clone, "stampede.key")))
	if o := run(t, "keygen", filepath.Join(clone, "stampede.key")); o.status != 0 || o.stderr != "" { // ignored already
		t.Errorf("%+v", o)
	}
	git("add", "--all")
	if staged := git("status", "--short"); staged != "" {
		t.Errorf("git would publish %s", staged)
	}
	testenv.Must(t, os.WriteFile(filepath.Join(clone, ".gitignore"), []byte("!*.key\n"), 0o666))
	if o := run(t, "keygen", filepath.Join(clone, "new.key")); o.status != failed || !strings.Contains(o.stderr, "includes it again") {
		t.Errorf("%+v", o)
	}
}
