package fabric

import (
	"math/rand/v2"
	"strings"
	"testing"
	"time"
)

func TestAdviceNamesTheRingAndTheInterruptCore(t *testing.T) {
	losesIn := func(lossy Test, share float64) func(*Result) {
		return func(r *Result) {
			change(r, 2, func(test Test, _, to int, l *Link) {
				if test == lossy && to == 2 {
					l.Losses = int(share * float64(l.Sent))
					l.Received = l.Sent - l.Losses
				}
			})
		}
	}
	for topic, c := range map[string]struct {
		fault func(*Result)
		named bool
	}{
		"loss":   {losesIn(UnicastSingle, 0.01), true},
		"speed":  {losesIn(UnicastTrains, 0.1), true},
		"incast": {losesIn(Incast, 0.2), true},
		"slow":   {func(r *Result) { slower(r, 2, 0.3, true) }, true},
		"link":   {func(r *Result) { r.Hosts[2].NoLink = true }, false},
	} {
		r := resultOf(8, rand.New(rand.NewPCG(1, 0)), healthy)
		r.Hosts[2].Ports = []string{"ens3f0"}
		c.fault(r)
		h := &history{limits: new(DefaultLimits())}
		h.add(r, time.Time{})
		r = h.verdict()
		text := summary(t, r)
		if len(r.Findings) != 1 || r.Findings[0].Topic != topic || strings.Join(r.BadHosts(), " ") != "node3" {
			t.Fatalf("%s: %s", topic, text)
		}
		for _, advice := range []string{"a full receive ring or a busy interrupt core", "ethtool -S ens3f0", "mpstat -P ALL 1", "100 % in %soft"} {
			if strings.Contains(text, advice) != c.named {
				t.Errorf("%s: want %q: %t, in %s", topic, advice, c.named, text)
			}
		}
	}
}
