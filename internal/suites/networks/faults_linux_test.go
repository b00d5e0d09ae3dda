package networks

import (
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"stampede/internal/testkit/rig"
	"stampede/internal/testkit/testenv"
)

var all = flag.Bool("all", false, "run all rows of the table, not only the sample")

func TestMain(m *testing.M) { os.Exit(rig.Run(m)) }

func prepare(t *testing.T) {
	testenv.Long(t)
	testenv.NeedRoot(t)
	testenv.NeedCommand(t, "corosync", "corosync-cfgtool", "corosync-quorumtool")
	t.Parallel()
}

// sample has the rows that run without the flag -all.
var sample = []string{
	"routed by source/IPv4/switch",
	"mesh/IPv6/ifdown",
	"one card/IPv4/lost address",
}

// TestLinksSurviveWhereCorosyncsDo crosses the layouts and IP versions with the faults. Corosync and Stampede each get
// a lab, in which the fault hits one link after the other.
func TestLinksSurviveWhereCorosyncsDo(t *testing.T) {
	prepare(t)
	rows := 0
	for _, l := range layouts {
		for _, ip := range []int{4, 6} {
			for _, f := range faults {
				if name := fmt.Sprintf("%s/IPv%d/%s", l.name, ip, f.name); *all || slices.Contains(sample, name) {
					rows++
					t.Run(name, func(t *testing.T) { compare(t, &l, ip, f) })
				}
			}
		}
	}
	if rows < len(sample) {
		t.Error("the sample names a row that does not exist")
	}
}

// outcome says for each link whether the configuration has outlasted its fault.
type outcome [2]bool

func (o outcome) String() string {
	word := map[bool]string{true: "together", false: "split"}
	return word[o[0]] + ", " + word[o[1]]
}

func compare(t *testing.T, l *layout, ip int, f fault) {
	t.Parallel()
	var control outcome
	controlled := make(chan struct{})
	var labs sync.WaitGroup
	defer labs.Wait()
	labs.Go(func() {
		defer close(controlled)
		t.Run(corosync.name, func(t *testing.T) { control = newCluster(t, newNetwork(t, l, ip), corosync, 1, 2).suffer(f) })
	})
	layers := []layer{withConf}
	if *all {
		layers = append(layers, withPeers)
	}
	for _, stampede := range layers {
		labs.Go(func() {
			t.Run(stampede.name, func(t *testing.T) {
				c := newCluster(t, newNetwork(t, l, ip), stampede, 1, 2)
				got := c.suffer(f)
				<-controlled
				for i, together := range got {
					warned := l.arpFlux && ip == 4 && strings.Contains(c.log(i+1), "arp_ignore")
					if !together && !warned && (control[i] || l.survives(f)) {
						t.Errorf("the fault of link %d has split the cluster; Corosync: %v", i+1, control)
					}
				}
			})
		})
	}
}

// suffer causes and mends a fault of link 1 at host 1, which orders the messages, and then one of link 2 at host 2.
func (c *cluster) suffer(f fault) (o outcome) {
	t := c.t
	before, err := c.awaitHealth(1, 2)
	testenv.Must(t, err)
	if !c.isCorosync() {
		testenv.Must(t, c.await(c.checkSharing))
	}
	var cut []int
	for link := 1; link <= 2; link++ {
		p := place{c.network, link, link}
		testenv.Must(t, f.begin(t.Context(), p))
		time.Sleep(timeout * 3 / 2) // a change that has begun by then shows in the next configuration
		if c.isCorosync() {
			time.Sleep(timeout * 3 / 2) // it excludes a host only after a further timeout, for consensus
		}
		works := c.probe(t)
		if cut = append(cut, len(paths(1, 2))-len(works)); cut[link-1] == 0 && c.survives(f) {
			t.Errorf("the fault of link %d has cut no path", link)
		}
		if !c.isCorosync() {
			testenv.Must(t, c.deliver())
			if err := c.await(func() error {
				_, split := c.Configuration()
				return c.checkLinks([]int{1, 2}, c.probe(t), split == nil)
			}); err != nil {
				t.Errorf("during the fault of link %d: %v", link, err)
			}
		}
		testenv.Must(t, f.mend(t.Context(), p))
		time.Sleep(timeout)
		after, err := c.awaitHealth(1, 2)
		if err != nil && c.isCorosync() {
			t.Logf("after the fault of link %d, Corosync does not recover: %v", link, err)
			break
		} else if err != nil {
			t.Fatalf("after the fault of link %d: %v", link, err)
		}
		o[link-1], before = after == before, after
	}
	t.Logf("%v; paths cut: %v", o, cut)
	return o
}
