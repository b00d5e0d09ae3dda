package pacemaker

import (
	"slices"
	"strings"
	"testing"
	"time"

	"stampede/internal/lab"
	"stampede/internal/testkit/testenv"
)

// token is the failure timeout of clusters in which hosts fail. These tests also pass if a busy machine exceeds it.
const token = 3 * time.Second

// startAll starts the daemons of all hosts, and returns the node that has the resource.
func (c *cluster) startAll() *host {
	c.Helper()
	for _, h := range slices.Backward(c.hosts()) {
		h.start()
	}
	owner := c.settle()
	// A test that ran on the wrong libraries would prove nothing.
	if ours := owner.prints("cat /proc/$(cat /run/pacemakerd.id)/maps", "/run/libraries/libcfg.so"); ours != (c.layer == stampede) {
		c.Fatalf("on %s, Pacemaker has the libraries of the other layer", c.layer)
	}
	return owner
}

// standby moves the resource by a change of the configuration, which needs a working cluster.
func (c *cluster) standby(owner *host) {
	c.Helper()
	owner.run("crm_attribute --node " + owner.Name + " --name standby --update on")
	c.awaitTakeover(owner)
	owner.run("crm_attribute --node " + owner.Name + " --name standby --delete")
}

func TestThreeHosts(t *testing.T) {
	c := newCluster(t, 3, false, token)
	owner := c.startAll()

	before := c.history()
	owner.run("rm /run/resource")
	c.until("the failed resource is started again", func() bool { return strings.Contains(c.history()[len(before):], "start") })
	c.standby(c.settle())

	owner = c.settle()
	owner.crash()
	c.awaitTakeover(owner)
	owner.reboot()

	owner = c.settle()
	cut := []int{slices.Index(c.nodes, owner) + 1}
	testenv.Must(t, c.Lab.Cut(t.Context(), lab.Between(cut, []int{cut[0]%3 + 1, (cut[0]+1)%3 + 1})...))
	c.awaitTakeover(owner)
	c.until(owner.Name+" has stopped the resource for lack of quorum", func() bool { return !owner.hasResource() })
	testenv.Must(t, c.Lab.Heal(t.Context()))

	owner = c.settle()
	owner.signal(c.layer, "KILL")
	c.awaitTakeover(owner)
	owner.crash() // as fencing would
	owner.reboot()
	c.settle()
}

// Two nodes and the host of corosync-qnetd survive the loss of any one of the three.
func TestQuorumDevice(t *testing.T) {
	c := newCluster(t, 2, true, token)
	votes := func(total string) {
		for _, h := range c.nodes {
			c.until(h.Name+" is quorate with "+total+" votes", func() bool {
				return h.prints("corosync-quorumtool -s | tr -s ' '", "Quorate: Yes", "Expected votes: 3", "Total votes: "+total)
			})
		}
	}
	owner := c.startAll()
	for lost := map[*host]bool{}; len(lost) < len(c.nodes); owner = c.settle() {
		votes("3")
		lost[owner] = true
		owner.crash()
		c.awaitTakeover(owner)
		owner.reboot()
	}

	votes("3")
	c.qnetd.crash()
	votes("2")
	c.standby(c.settle())
	c.qnetd.reboot()
	votes("3")
}

// The steps are those of docs/corosync.md. The choice of libraries and daemon stands for the package.
func TestMoveFromCorosyncAndBack(t *testing.T) {
	c := newCluster(t, 3, false, 10*time.Second) // no host may seem to fail, however busy the machine is
	c.use(corosync)
	owner := c.startAll()
	before := c.history()
	for _, next := range []string{*layer, corosync} {
		owner.run("crm_attribute --name maintenance-mode --update true")
		owner.run("crm_resource --wait")
		for _, h := range c.nodes {
			testenv.Must(t, h.signal("pacemakerd", "TERM"))
			testenv.Must(t, h.signal(c.layer, "TERM"))
		}
		c.use(next)
		c.startAll()
		owner.run("crm_attribute --name maintenance-mode --delete")
		if c.settle() != owner || c.history() != before {
			t.Fatalf("after the move to %s, the resource has been stopped or started:\n%s", next, c.history())
		}
		if !owner.prints("! crm_mon -1 | grep -E 'unmanaged|maintenance|DISABLED'") {
			t.Fatalf("on %s, the resource is not managed", next)
		}
	}
}
