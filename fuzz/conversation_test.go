package fuzz

import (
	"bytes"
	"cmp"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"testing"

	"stampede/internal/testkit/testenv"
	"stampede/wire"
	"stampede/wire/layout"
)

// A new kind, frame or record needs a scenario in which processors send it.
func TestConversationsHaveEveryRecord(t *testing.T) {
	seen := map[string]bool{"seal": true, "fresh_seal": true} // FuzzForger encrypts all scenarios
	var note func(n *layout.Node)
	note = func(n *layout.Node) {
		seen[n.Label] = true
		if n.Fields != nil {
			seen[n.Name] = true
			seen[n.Type] = true
		}
		for i := range n.Fields {
			note(&n.Fields[i])
		}
	}
	for i := range len(scenarios) * variants {
		for _, p := range smallClusters.fixture(t, i/variants).honest(t, i%variants).packets {
			root, err := layout.Read(p.Bytes)
			testenv.Must(t, err)
			note(root)
		}
	}
	wanted := regexp.MustCompile(`(?m)^\w+`).FindAllString(layout.Format, -1)
	for k := wire.KindStream; k < wire.NumKinds; k++ {
		wanted = append(wanted, k.String())
	}
	for _, name := range wanted {
		if !seen[name] {
			t.Errorf("no scenario has a %s", name)
		}
	}
}

// A finding can be repeated only if the inputs before it have left no trace.
func TestRestoredProcessorsActLikeNewOnes(t *testing.T) {
	testenv.OnRequest(t)
	r := same()
	for _, all := range []*suite{&smallClusters, &largeClusters, &sealedClusters} {
		for i, s := range all.scenarios {
			for range 10 {
				all.run(t, append([]byte{byte(i)}, noise(r, 1+maxChanges*seedBytes)...))
			}
			var got, want recording
			x := all.fixture(t, i)
			x.restore(t).change = got.sent
			x.play(0)
			w := newNetwork(s.settings, cluster, &want)
			s.prepare(w)
			want = nil
			s.play(w, rand.New(rand.NewPCG(0, 0)))
			if !slices.EqualFunc(got, want, samePacket) {
				t.Errorf("%s: the conversations differ: the protocol has state that checkpoint leaves out", s.name)
			}
		}
	}
}

// The scenario would also end without the notice, after the failure timeout.
func TestOldCrashNoticeHasAnEffect(t *testing.T) {
	for _, sealed := range []bool{false, true} {
		w := newNetwork(settings{members: 3, sealed: sealed}, cluster, new(recording))
		prepareNotices(w)
		c := &w.nodes[1].Counters
		before := c.Suspicions
		for _, p := range w.nodes[2].notice {
			w.send(p)
		}
		if c.Suspicions == before {
			t.Errorf("sealed %v: the notice is ignored", sealed)
		}
	}
}

func TestMutateChangesACopy(t *testing.T) {
	r := same()
	conversation := Conversation(same(), cluster)
	changed := 0
	for range 300 {
		if !slices.EqualFunc(Mutate(r, conversation), conversation, samePacket) {
			changed++
		}
		Mutate(r, []Packet{{}, {Bytes: noise(r, r.IntN(200))}, {Bytes: Datagram(r, cluster)}}[:r.IntN(4)]) // must not panic
	}
	if changed < 250 {
		t.Errorf("only %d of 300 results differ from the conversation", changed)
	}
	if !slices.EqualFunc(conversation, Conversation(same(), cluster), samePacket) {
		t.Error("the conversation was modified, or does not follow from its seed")
	}
}

func samePacket(a, b Packet) bool {
	return a.From == b.From && a.To == b.To && bytes.Equal(a.Bytes, b.Bytes)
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
		wantSeeds(t, filepath.Join("..", cmp.Or(m[3], m[1]+"/testdata/fuzz/"+m[2]), "*-*"))
	}
	for k := wire.KindStream; k < wire.NumKinds; k++ {
		wantSeeds(t, "../wire/testdata/fuzz/FuzzCheck/"+k.String()+"-*")
	}
}

func wantSeeds(t *testing.T, pattern string) {
	if files, err := filepath.Glob(pattern); len(files) == 0 {
		t.Errorf("%s: there are no seeds: %v", pattern, err)
	}
}
