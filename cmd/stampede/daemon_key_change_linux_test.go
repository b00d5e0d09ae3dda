package main

import (
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"stampede/internal/keyfile"
	"stampede/internal/protocol/seal"
	"stampede/internal/testkit/rig"
	"stampede/internal/testkit/testenv"
)

// keyedDaemon is a lone daemon with a key file and a state directory of its own.
type keyedDaemon struct {
	t                           *testing.T
	key, socket, state, cluster string
	flags                       []string
}

func newKeyedDaemon(t *testing.T) *keyedDaemon {
	d := &keyedDaemon{t: t, key: keyFile(t), socket: filepath.Join(t.TempDir(), "s"), state: t.TempDir(), cluster: rand.Text()}
	d.flags = []string{"--config", configFile(t, "id = 1\ndetect = '1m'\nkey = '"+d.key+"'\n"), "--cluster", d.cluster, "--daemon-socket", d.socket}
	return d
}

// write replaces the key file in one step, so that the daemon never reads a part of it.
func (d *keyedDaemon) write(keys ...seal.Key) {
	testenv.Must(d.t, os.WriteFile(d.key+".new", keyfile.Format(keys...), 0o600))
	testenv.Must(d.t, os.Rename(d.key+".new", d.key))
}

func (d *keyedDaemon) start() {
	cmd := program(d.t, append([]string{"daemon"}, d.flags...)...)
	cmd.Env = append(cmd.Environ(), "XDG_STATE_HOME="+d.state)
	watch(d.t, cmd).await(d.t, "msg=ready")
}

func (d *keyedDaemon) run(command string) outcome {
	return run(d.t, append(strings.Fields(command), "--socket", d.socket)...)
}

func (d *keyedDaemon) accepts(k seal.Key) bool {
	table, _, _ := strings.Cut(d.run("keys list").stdout, "warning")
	return strings.Contains(table, k.ID().String())
}

func TestDaemonFollowsItsKeyFileAndShowsAnUnfinishedChange(t *testing.T) {
	testenv.OnRequest(t)
	t.Parallel()
	old, next := seal.Key{1}, seal.Key{2}
	d := newKeyedDaemon(t)
	d.write(old)
	d.start()
	d.write(next)
	rig.Until(t, "the new key is in use without a reload", func() bool { return daemonStatus(t, d.socket).Network.Key == next.ID().String() })
	for _, keys := range [][]seal.Key{{old}, {next, old}, {next}} {
		d.write(keys...)
		isUnfinished := len(keys) > 1
		for _, command := range []string{"reload", "status", "keys list"} {
			o := d.run(command)
			if text := strings.Join(strings.Fields(o.stdout+o.stderr), " "); o.status != 0 || strings.Contains(text, "admits hosts") != isUnfinished {
				t.Errorf("%s with the keys %v: %+v", command, keys, o)
			}
		}
		if d.accepts(old) != slices.Contains(keys, old) || d.accepts(next) != slices.Contains(keys, next) {
			t.Errorf("with the keys %v: %+v", keys, d.run("keys list"))
		}
	}
}

// The name of the mark is a stored format, so this test makes it without the product's code.
func TestKeyThatTheLastReleaseHasMarkedStaysDropped(t *testing.T) {
	t.Parallel()
	old, next := seal.Key{1}, seal.Key{2}
	d := newKeyedDaemon(t)
	owner := sha256.Sum256([]byte(d.key + "\x00" + d.cluster))
	mark := filepath.Join(d.state, "stampede", fmt.Sprintf("dropped-key-%v-%x", old.ID(), owner[:8]))
	testenv.Must(t, os.Mkdir(filepath.Dir(mark), 0o700))
	testenv.Must(t, os.WriteFile(mark, nil, 0o600))
	d.write(old, next)
	d.start()
	if o := d.run("keys add"); o.status != failed || !strings.Contains(o.stderr, mark) || d.accepts(old) {
		t.Errorf("keys add: %+v", o)
	}

	d.write(old)
	if o := d.run("reload"); o.status != failed || !strings.Contains(o.stderr, mark) || d.accepts(old) {
		t.Errorf("a reload of a file with which the daemon could not start: %+v", o)
	}
	testenv.Must(t, os.Remove(mark))
	if o := d.run("reload"); o.status != 0 || !d.accepts(old) || d.accepts(next) {
		t.Errorf("a reload without the mark: %+v", o)
	}
}

func TestDaemonAboveTheExpectedNumberRefusesToStart(t *testing.T) {
	t.Parallel()
	file := configFile(t, "id = 4\nexpect = 3\nkey = '"+keyFile(t)+"'\n")
	for _, command := range []string{"daemon", "config check"} {
		o := run(t, append(strings.Fields(command), "--config", file, "--daemon-socket", filepath.Join(t.TempDir(), "s"))...)
		if o.status == 0 || !strings.Contains(o.stderr, "list the ids of all voters") {
			t.Errorf("%s: %+v", command, o)
		}
	}
}
