package networks

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"stampede/internal/testkit/rig"
	"stampede/internal/testkit/testenv"
)

// TestTwoReloadsMoveACluster adds a link, removes the old one, and switches the old network off. No host may see a new
// configuration.
func TestTwoReloadsMoveACluster(t *testing.T) {
	prepare(t)
	for _, l := range layouts {
		for _, ip := range []int{4, 6} {
			if l.oneSwitch || l.shared || !*all && (l.name != "flat" || ip != 4) {
				continue
			}
			layers := []layer{withConf, withPeers}
			if *all {
				layers = append(layers, corosync)
			}
			if *all && l.name == "flat" {
				layers = append(layers, withMulticast)
			}
			t.Run(fmt.Sprintf("%s/IPv%d", l.name, ip), func(t *testing.T) {
				t.Parallel()
				var labs sync.WaitGroup
				for _, layer := range layers {
					labs.Go(func() {
						t.Run(layer.name, func(t *testing.T) { newCluster(t, newNetwork(t, &l, ip), layer, 1).move() })
					})
				}
				labs.Wait()
			})
		}
	}
}

func (c *cluster) move() {
	t := c.t
	first, err := c.awaitHealth(1)
	testenv.Must(t, err)
	wantSame := func(when string, links ...int) {
		if now, err := c.awaitHealth(links...); err != nil || now != first {
			t.Fatalf("%s, the hosts have not stayed together (%s, then %s): %v", when, first, now, err)
		}
	}
	c.reload(1, 2)
	wantSame("with both links", 1, 2)
	c.reload(2)
	wantSame("without the old link", 2)
	testenv.Must(t, c.lab.StopSwitch(t.Context(), 1))
	time.Sleep(timeout * 5 / 2) // Corosync needs 2.2 timeouts for a new configuration
	if !c.isCorosync() {
		testenv.Must(t, c.deliver())
	}
	wantSame("without the old network", 2)
}

// TestReloadKeepsTheLastWorkingLink tries to remove the old link while the new one does not reach host 3.
func TestReloadKeepsTheLastWorkingLink(t *testing.T) {
	prepare(t)
	c := newCluster(t, newNetwork(t, &layouts[0], 4), withConf, 1, 2)
	first, err := c.awaitHealth(1, 2)
	testenv.Must(t, err)
	testenv.Must(t, c.lab.Hosts[2].Links[1].Unplug(t.Context()))
	testenv.Must(t, c.await(func() error { return c.checkLinks([]int{1, 2}, c.probe(t), true) }))
	c.configure(2)
	for host := 1; host <= hosts; host++ {
		if _, err := c.ask(host, rig.Program(c.t), "reload", "--timeout", "2m"); err == nil || !strings.Contains(err.Error(), "no other link works") {
			t.Errorf("the reload of host %d is not refused with the reason: %v", host, err)
		}
	}
	testenv.Must(t, c.deliver())
	testenv.Must(t, c.await(func() error { return c.checkLinks([]int{1, 2}, c.probe(t), true) }))
	if now, err := c.Configuration(); now != first {
		t.Errorf("the configuration was %s, and is %s: %v", first, now, err)
	}
}

// reload gives the daemons other links. Those of Stampede reload host by host, with a pause in which an exclusion
// would show.
func (c *cluster) reload(links ...int) {
	c.configure(links...)
	if c.isCorosync() {
		_, err := c.ask(1, "corosync-cfgtool", "-R")
		testenv.Must(c.t, err)
		return
	}
	for host := 1; host <= hosts; host++ {
		_, err := c.ask(host, rig.Program(c.t), "reload", "--timeout", "2m")
		testenv.Must(c.t, err)
		if host < hosts {
			time.Sleep(timeout * 5 / 4)
		}
	}
}
