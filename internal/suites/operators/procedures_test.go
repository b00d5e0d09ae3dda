package operators

import (
	"context"
	"slices"
	"testing"
	"time"

	"stampede/evs"
	"stampede/internal/protocol/seal"
	"stampede/internal/testkit/testenv"
)

// A rollout changes the files of a site one after the other, with random faults in between.
type rollout struct {
	*site
	faults int // number of those that may still come
}

// roll gives the first n hosts a file, and calls apply for each that runs.
func (r *rollout) roll(n int, apply func(id), keys ...seal.Key) {
	for _, i := range r.hosts[:n] {
		r.write(i, keys...)
		if r.running[i] != nil {
			apply(i)
		}
		r.disturb()
		time.Sleep(1500 * time.Millisecond)
		r.wantWholeIfPossible()
	}
}

// disturb may cause a fault, or repair the earlier ones.
func (r *rollout) disturb() {
	if r.c.Rand.IntN(2*len(r.hosts)) >= r.faults {
		if (r.isCut || len(r.running) < len(r.hosts)) && r.c.Rand.IntN(3) == 0 {
			r.repair()
		}
		return
	}
	r.faults--
	switch victims := r.some(2); r.c.Rand.IntN(4) {
	case 0:
		r.restart(victims[0])
	case 1:
		r.stop(victims[0])
	case 2:
		r.cut(victims[0])
	case 3:
		r.cut(victims...)
	}
}

// wantWholeIfPossible checks that the running hosts meet if the network is whole, and their files have a key in common.
func (r *rollout) wantWholeIfPossible() {
	isCommon := func(k seal.Key) bool {
		return !slices.ContainsFunc(r.hosts, func(i id) bool { return !slices.Contains(r.files[i], k) })
	}
	if r.isCut || r.isWhole() || !slices.ContainsFunc(r.files[1], isCommon) {
		return
	}
	time.Sleep(settled)
	if !r.isWhole() {
		r.t.Fatal("the hosts are apart, although all files have a key in common")
	}
}

// command gives a command at any host. If that fails, the operator repairs the cluster, and tries again.
func (r *rollout) command(f func(*evs.Processor, context.Context, string) error, k seal.Key) {
	try := func() error {
		i := r.some(1)[0]
		err := f(r.running[i], r.t.Context(), k.ID().String())
		r.say("command for %v at %d: %v", k, i, err)
		return err
	}
	if len(r.running) == 0 || try() != nil {
		r.repair()
		testenv.Must(r.t, try())
	}
}

func nothing(id) {}

// procedures are the ways in which operators change a key. Each returns the key that is to remain.
var procedures = map[string]func(r *rollout, n int) seal.Key{
	"replace and reload": func(r *rollout, n int) seal.Key {
		r.roll(n, r.reload, keyB)
		return keyB
	},
	"append and remove": func(r *rollout, n int) seal.Key {
		r.roll(n, nothing, keyA, keyB)
		r.roll(n, nothing, keyB)
		return keyB
	},
	"append and remove, with restarts": func(r *rollout, n int) seal.Key {
		r.roll(n, r.restart, keyA, keyB)
		r.roll(n, r.restart, keyB)
		return keyB
	},
	"new key first, with restarts": func(r *rollout, n int) seal.Key {
		r.roll(n, r.restart, keyB, keyA)
		r.roll(n, r.restart, keyB)
		return keyB
	},
	"present and previous key, twice": func(r *rollout, n int) seal.Key {
		r.roll(n, r.reload, keyB, keyA)
		r.roll(n, r.reload, keyC, keyB)
		return keyC
	},
	"present and previous key, twice, with restarts": func(r *rollout, n int) seal.Key {
		r.roll(n, r.restart, keyB, keyA)
		r.roll(n, r.restart, keyC, keyB)
		return keyC
	},
	"with all commands": func(r *rollout, n int) seal.Key {
		r.roll(n, func(i id) {
			_, err := r.running[i].AddKeys(r.t.Context(), r.path(i))
			testenv.Must(r.t, err)
		}, keyA, keyB)
		r.command((*evs.Processor).UseKey, keyB)
		r.roll(n, nothing, keyB)
		r.command((*evs.Processor).DropKey, keyA)
		return keyB
	},
	"a Secret changes, and the pods restart": func(r *rollout, n int) seal.Key {
		r.roll(n, nothing, keyB)
		r.roll(n, r.restart, keyB)
		return keyB
	},
	"cancel halfway": func(r *rollout, n int) seal.Key {
		some := 1 + r.c.Rand.IntN(n-1)
		r.roll(some, r.reload, keyB)
		r.roll(some, r.reload, keyA)
		return keyA
	},
	"cancel halfway, and try again": func(r *rollout, n int) seal.Key {
		some := 1 + r.c.Rand.IntN(n-1)
		r.roll(some, r.reload, keyB)
		r.roll(some, r.reload, keyA)
		r.roll(n, r.reload, keyB)
		return keyB
	},
	"roll back afterwards": func(r *rollout, n int) seal.Key {
		r.roll(n, r.reload, keyB)
		r.roll(n, r.reload, keyA)
		return keyA
	},
}

func TestEachProcedureChangesTheKeyDespiteFaults(t *testing.T) {
	testenv.NotShort(t)
	for name, procedure := range procedures {
		t.Run(name, func(t *testing.T) {
			for world := range *worlds {
				hosts := 3 + world%2*2
				withSite(t, hosts, func(s *site) { s.end(procedure(&rollout{site: s, faults: hosts - 2 + world/2%2}, hosts)) })
			}
		})
	}
}
