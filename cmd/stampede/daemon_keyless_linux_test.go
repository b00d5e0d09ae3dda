package main

import (
	"crypto/rand"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"stampede/internal/keyfile"
	"stampede/internal/testkit/testenv"
)

func TestDaemonWithoutAKeyEncrypts(t *testing.T) {
	ports := testenv.FreePorts(t, "127.0.0.1", 2)
	plain := []string{"--config=", "--id", "1"}
	for name, c := range map[string]struct {
		flags      []string
		hasUserKey bool
	}{
		"dev":       {flags: []string{"--dev"}, hasUserKey: true},
		"alone":     {flags: plain},
		"port":      {flags: append(slices.Clip(plain), "--bind", ports[0].String()), hasUserKey: true},
		"peers":     {flags: append(slices.Clip(plain), "--peers", ports[1].String()), hasUserKey: true},
		"multicast": {flags: append(slices.Clip(plain), "--multicast", devGroup), hasUserKey: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Setenv("XDG_RUNTIME_DIR", t.TempDir())
			socket := filepath.Join(t.TempDir(), "s")
			w := watch(t, program(t, append([]string{"daemon", "--cluster", rand.Text(), "--daemon-socket", socket}, c.flags...)...))
			w.await(t, "ready")
			ids, err := keyfile.IDs(keyfile.UserPath())
			if key := daemonStatus(t, socket).Network.Key; key == "" || slices.Contains(ids, key) != c.hasUserKey {
				t.Errorf("the daemon has key %q, and its user %v, %v", key, ids, err)
			}
			if _, err := os.Stat(keyfile.UserPath()); err == nil && !c.hasUserKey {
				t.Error("the daemon has created a key that it does not use")
			}
			w.stop(t)
		})
	}
}

// A daemon that has started with the key of its process would never meet the peers that a reload adds.
func TestFirstPeersOfADaemonWithoutAKeyWaitForARestart(t *testing.T) {
	const keyless = "insecure=false "
	p, restart := newReloadable(t, keyless+"bind=127.0.0.1:0 peers=").reload(keyless + "bind=127.0.0.1:0")
	if p.Links != nil || !slices.Equal(restart, []string{"peers", userKey}) {
		t.Errorf("the reload applies the links %+v, and leaves %q", p.Links, restart)
	}
	if p, restart := newReloadable(t, keyless+"peers=").reload(keyless); p.Links == nil || len(restart) > 0 {
		t.Errorf("with a port, the reload applies the links %+v, and leaves %q", p.Links, restart)
	}
}
