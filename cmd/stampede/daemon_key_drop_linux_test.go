package main

import (
	"crypto/rand"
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

// keyedPair is two hosts with a key file each.
type keyedPair struct {
	t            *testing.T
	old, next    seal.Key
	dir, cluster string
	peers        func(id int) []string
}

func newKeyedPair(t *testing.T) *keyedPair {
	testenv.NotShort(t)
	t.Parallel()
	return &keyedPair{t, seal.Key{1}, seal.Key{2}, t.TempDir(), rand.Text(), loopbackPeers(t, 2)}
}

func (p *keyedPair) path(kind string, id int) string {
	return filepath.Join(p.dir, fmt.Sprint(kind, id))
}

func (p *keyedPair) write(id int, keys ...seal.Key) {
	testenv.Must(p.t, os.WriteFile(p.path("key", id), keyfile.Format(keys...), 0o600))
}

// daemon returns the arguments of a host's daemon.
func (p *keyedPair) daemon(id int) []string {
	return append([]string{"daemon", "--config=", "--id", fmt.Sprint(id), "--cluster", p.cluster, "--detect", "5s",
		"--key", p.path("key", id), "--daemon-socket", p.path("socket", id)}, p.peers(id)...)
}

func (p *keyedPair) start(id int) *watched {
	w := watch(p.t, program(p.t, p.daemon(id)...))
	w.await(p.t, "msg=ready")
	return w
}

// startBoth returns when the daemons have met. Both must have the old key.
func (p *keyedPair) startBoth() (first, second *watched) {
	first, second = p.start(1), p.start(2)
	rig.Until(p.t, "the daemons meet", func() bool { return strings.Count(p.keys(1, "list").stdout, p.old.ID().String()) == 2 })
	return first, second
}

// keys runs a subcommand of stampede keys at a host.
func (p *keyedPair) keys(id int, arg ...string) outcome {
	return run(p.t, slices.Concat([]string{"keys"}, arg, []string{"--socket", p.path("socket", id)})...)
}

// change uses or drops a key at the first host.
func (p *keyedPair) change(verb string, key seal.Key) {
	p.t.Helper()
	if o := p.keys(1, verb, key.ID().String()); o.status != 0 {
		p.t.Fatalf("keys %s: %+v", verb, o)
	}
}

// One host's operator forgets to remove the old key from its file, and then all daemons restart.
func TestDroppedKeyStaysDroppedAfterAllHaveRestarted(t *testing.T) {
	p := newKeyedPair(t)
	old, next := p.old.ID().String(), p.next.ID().String()
	p.write(1, p.old, p.next)
	p.write(2, p.old, p.next)
	first, second := p.startBoth()
	p.write(1, p.next)
	p.change("use", p.next)
	p.change("drop", p.old)
	second.await(t, "the key file is out of date", old+", which the running processor does not accept")
	first.stop(t)
	second.stop(t)

	second = p.start(2)
	if o := p.keys(2, "add"); o.status != failed || !strings.Contains(o.stderr, "was dropped") {
		t.Errorf("keys add: %+v", o)
	}
	if table, _, _ := strings.Cut(p.keys(2, "list").stdout, "warning"); strings.Contains(table, old) || !strings.Contains(table, next) {
		t.Errorf("after the restart, the keys are\n%s", table)
	}
	second.stop(t)

	p.write(2, p.old)
	if o := run(t, p.daemon(2)...); o.status != failed || !strings.Contains(o.stderr, "has dropped key "+old) {
		t.Errorf("with only the dropped key: %+v", o)
	}
}

// A rotation is cancelled when one host has the next key in its file, but has not added it yet.
func TestDropOfAKeyThatIsOnlyInTheFileIsStored(t *testing.T) {
	p := newKeyedPair(t)
	p.write(1, p.old, p.next)
	p.write(2, p.old)
	p.startBoth()
	p.write(1, p.old)
	p.write(2, p.old, p.next)
	p.change("drop", p.next)
	rig.Until(t, "the drop is stored", func() bool {
		_, dropped, err := keyfile.Drops{Path: p.path("key", 2), Cluster: p.cluster}.Read()
		return err == nil && slices.Equal(dropped, []seal.ID{p.next.ID()})
	})
}

func TestStoredDropOutlastsTheCorrectionOfTheFile(t *testing.T) {
	p := newKeyedPair(t)
	testenv.Must(t, keyfile.Drops{Path: p.path("key", 1), Cluster: p.cluster}.Mark(p.old.ID()))
	p.write(1, p.next)
	p.start(1)
	p.write(1, p.old) // an old copy
	if o := p.keys(1, "add"); o.status != failed || !strings.Contains(o.stderr, "was dropped") {
		t.Errorf("keys add: %+v", o)
	}
}
