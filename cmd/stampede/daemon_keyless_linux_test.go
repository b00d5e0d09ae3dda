package main

import (
	"crypto/rand"
	"os"
	"path/filepath"
	"testing"

	"stampede/internal/keyfile"
	"stampede/internal/testkit/testenv"
)

func TestDaemonWithoutAKeyEncryptsOrWarns(t *testing.T) {
	port := testenv.FreePorts(t, "127.0.0.1", 1)[0].String()
	for name, c := range map[string]struct {
		flags                []string
		encrypts, hasUserKey bool
	}{
		"dev":   {flags: []string{"--dev"}, encrypts: true, hasUserKey: true},
		"alone": {flags: []string{"--config=", "--id", "1"}, encrypts: true},
		"port":  {flags: []string{"--config=", "--id", "1", "--bind", port}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Setenv("XDG_RUNTIME_DIR", t.TempDir())
			socket := filepath.Join(t.TempDir(), "s")
			w := watch(t, program(t, append([]string{"daemon", "--cluster", rand.Text(), "--daemon-socket", socket}, c.flags...)...))
			if !c.encrypts {
				w.await(t, "level=WARN", "every user of this machine", "stampede keygen")
			}
			w.await(t, "ready")
			_, err := os.Stat(keyfile.UserPath())
			if key := daemonStatus(t, socket).Network.Key; (key != "") != c.encrypts || (err == nil) != c.hasUserKey {
				t.Errorf("the daemon has key %q, and the key of its user the error %v", key, err)
			}
			w.stop(t)
		})
	}
}
