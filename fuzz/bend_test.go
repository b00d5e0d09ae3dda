package fuzz

import (
	"bytes"
	"math/rand/v2"
	"testing"

	"stampede/wire"
	"stampede/wire/layout"
)

func random(t testing.TB) *rand.Rand {
	seed := rand.Uint64()
	t.Logf("seed %d", seed)
	return rand.New(rand.NewPCG(seed, 0))
}

func TestDatagramsAreValid(t *testing.T) {
	r := random(t)
	v := wire.Validator{Cluster: cluster}
	for range 1000 {
		var h wire.Header
		if b := Datagram(r, cluster); v.Check(b, &h) != wire.OK {
			t.Fatalf("%s", wire.Dump(b))
		}
	}
}

// same returns the same numbers each time, for tests that chance could fail.
func same() *rand.Rand { return rand.New(rand.NewPCG(1, 0)) }

// Bent datagrams get behind the checks of the header. Many are still valid; the others are refused
// for all reasons that are about frames and bodies.
func TestBendReachesDeep(t *testing.T) {
	r := same()
	v := wire.Validator{Cluster: cluster}
	wanted := map[wire.Verdict]bool{}
	for k := range wire.NumVerdicts {
		first := k == wire.Short || k == wire.BadVersion || k == wire.BadCluster || k == wire.BadLength || k == wire.BadChecksum
		sealing := k == wire.NotSealed || k == wire.BadConfig || k == wire.BadSeal || k == wire.Replayed
		wanted[k] = !first && !sealing
	}
	verdicts := map[wire.Verdict]int{}
	count := 0
	for missing := len(wanted); count < 2000 || missing > 0 && count < 100_000; count++ {
		b := Datagram(r, cluster)
		before := bytes.Clone(b)
		bent, what := Bend(r, b)
		if !bytes.Equal(b, before) {
			t.Fatalf("%s: the original was changed", what)
		}
		var h wire.Header
		verdicts[v.Check(bent, &h)]++
		missing = 0
		for k, want := range wanted {
			if want && verdicts[k] == 0 {
				missing++
			}
		}
	}
	for k, want := range wanted {
		if want != (verdicts[k] > 0) {
			t.Errorf("%d of %d datagrams are refused with %v", verdicts[k], count, k)
		}
	}
	if ok := verdicts[wire.OK]; ok < count/5 || ok > count*4/5 {
		t.Errorf("%d of %d bent datagrams are valid: want many of both", ok, count)
	}
	t.Log(verdicts)
}

// Anything can be bent, again and again.
func TestBendOfAnything(t *testing.T) {
	r := random(t)
	for range 200 {
		b := make([]byte, r.IntN(200))
		if r.IntN(2) == 0 {
			b = Datagram(r, cluster)
		}
		for range 50 {
			b, _ = Bend(r, b)
		}
	}
}

func TestCorpusHasEachFeatureOnce(t *testing.T) {
	r := same()
	var c, again Corpus
	all := map[string]bool{}
	for range 3000 {
		b := Datagram(r, cluster)
		c.Add(b)
		root, _ := layout.Read(b)
		for _, f := range features(root) {
			all[f] = true
		}
	}
	c.Add([]byte("not a datagram"))
	seeds := c.Seeds()
	for _, b := range seeds {
		again.Add(b)
		root, _ := layout.Read(b)
		for _, f := range features(root) {
			delete(all, f)
		}
	}
	if len(all) > 0 || len(seeds) > 150 || len(again.Seeds()) > len(seeds) {
		t.Errorf("%d seeds, which lack %v", len(seeds), all)
	}
}
