package fuzz

import (
	"cmp"
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"stampede/internal/protocol/core"
	"stampede/internal/testkit/testenv"
	"stampede/wire"
)

// fromFirst returns a datagram of processor 1 in the configuration that rig.install makes.
func fromFirst(h wire.Header, body []byte) []byte {
	b := append(make([]byte, wire.HeaderBytes), body...)
	h.Sender, h.Cluster, h.Config = 1, cluster, installed.Tag()
	wire.PutHeader(b, &h)
	Repair(b)
	return b
}

// rareDatagrams returns datagrams that a short recording lacks, or that fit only the cluster that was recorded.
func rareDatagrams() [][]byte {
	whole := fromFirst(wire.Header{Kind: wire.KindStream, Seq: 1, First: 1}, wire.AppendInline(nil, wire.FIFO, 0, 1, 0))
	piece := func(from, to int) []byte {
		p := wire.Piece{Stream: 1, Seq: 1, Offset: uint16(from), Total: uint16(len(whole)), Bytes: whole[from:to]}
		return fromFirst(wire.Header{Kind: wire.KindPiece, Seq: 1}, p.AppendTo(nil))
	}
	return [][]byte{
		piece(0, 50), piece(50, len(whole)),
		fromFirst(wire.Header{Kind: wire.KindProbe}, (&wire.Probe{Bytes: datagram, Request: true}).AppendTo(nil)),
		fromFirst(wire.Header{Kind: wire.KindProbe}, (&wire.Probe{Bytes: 100}).AppendTo(nil)),
		fromFirst(wire.Header{Kind: wire.KindHello}, (&wire.Hello{Number: 20, Lists: []byte{1, 1, 1}}).AppendTo(nil)),
		fromFirst(wire.Header{Kind: wire.KindLeave}, (&wire.Leave{Incarnation: 7}).AppendTo(nil)),
	}
}

// liarDatagrams returns the datagrams in the seeds of FuzzLiar: real traffic, and those of rareDatagrams.
func liarDatagrams(t testing.TB) (all [][]byte) {
	for _, file := range seedFiles(t, "../wire/testdata/fuzz/FuzzCheck/*-*") {
		_, b := readSeed(t, file)
		all = append(all, b)
	}
	return all
}

// kindSeeds returns seeds of FuzzProcessor that have each kind at a time when it is expected.
func kindSeeds(t testing.TB) []seed {
	seeds := []seed{{ID: members + 1}}
	for _, b := range rareDatagrams() {
		seeds[0].Script = appendRecord(seeds[0].Script, 1, 0, b)
	}
	for _, id := range []wire.ProcessorID{1, 2} { // the representative, and another member
		var tape []recorded
		for _, d := range converse(t, id, uint64(id)) {
			tape = append(tape, d)
			var p wire.Proposal
			if kind := wire.Kind(d.b[1]); kind == wire.KindNack {
				break
			} else if kind == wire.KindPropose && p.Parse(d.b[wire.HeaderBytes:]) == wire.OK {
				for _, profile := range []wire.Profile{{Request: true}, {Bytes: []byte{1}}} {
					profile.Proposal = p.Config
					b := fromFirst(wire.Header{Kind: wire.KindProfile}, profile.AppendTo(nil))
					tape = append(tape, recorded{from: 1, b: b})
				}
			}
		}
		seeds = append(seeds, seed{id, scriptOf(tape)})
	}
	return seeds
}

// dropped returns how many datagrams the validator has refused, and how many a handler has ignored.
func dropped(c *core.Core) (refused, ignored uint64) {
	for _, n := range c.Stats.Verdicts[wire.OK+1:] {
		refused += n
	}
	if s := c.Session(); s != nil {
		ignored = s.Counters.Invalid
	}
	return refused, ignored + c.Counters.Stale + c.Counters.Unexpected + c.Counters.Impossible
}

// Both targets have a valid seed of each kind, and in at least one of them its handler acts on it.
func TestSeedsReachEveryHandler(t *testing.T) {
	var inProcessor, inLiar, handled [wire.NumKinds]bool
	note := func(valid *[wire.NumKinds]bool, b []byte, c *core.Core, send func()) {
		refused, ignored := dropped(c)
		send()
		if r, i := dropped(c); r == refused {
			valid[b[1]], handled[b[1]] = true, handled[b[1]] || i == ignored
		}
	}
	for _, file := range seedFiles(t, processorSeedFiles) {
		id, script := readSeed(t, file)
		r := playNew(t, id, nil)
		for _, record := range recordsOf(script) {
			if b := record[recordBytes:]; len(b) > 0 && wire.ProcessorID(b[12]) != r.id {
				note(&inProcessor, b, r.m, func() { play(r, record) })
			} else {
				play(r, record)
			}
		}
	}
	for _, b := range liarDatagrams(t) {
		g := newGroup(t, 2)
		g.together()
		receiver := g.nodes[b[12]%members] // the one after the sender
		note(&inLiar, b, receiver.Core, func() { g.lie(appendRecord(nil, 7, 0, b)) })
	}
	for k := wire.KindStream; k < wire.NumKinds; k++ {
		if !inProcessor[k] || !inLiar[k] || !handled[k] {
			t.Errorf("%v: in FuzzProcessor %v, in FuzzLiar %v, handled %v: add it to rareDatagrams, and make new seeds",
				k, inProcessor[k], inLiar[k], handled[k])
		}
	}
}

// libFuzzer ignores F.Add, so its targets need seeds in files.
func TestTargetsOfClusterFuzzLiteHaveSeeds(t *testing.T) {
	script, err := os.ReadFile("../.clusterfuzzlite/build.sh")
	testenv.Must(t, err)
	targets := regexp.MustCompile(`(?m)^target (\S+) (\S+) ?(.*)`).FindAllStringSubmatch(string(script), -1)
	if targets == nil {
		t.Fatal("build.sh has no targets")
	}
	for _, m := range targets {
		seedFiles(t, filepath.Join("..", cmp.Or(m[3], m[1]+"/testdata/fuzz/"+m[2]), "*-*"))
	}
	for k := wire.KindStream; k < wire.NumKinds; k++ {
		seedFiles(t, "../wire/testdata/fuzz/FuzzCheck/"+k.String()+"-*")
	}
}
