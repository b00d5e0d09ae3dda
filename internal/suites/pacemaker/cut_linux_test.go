package pacemaker

import (
	"fmt"
	"slices"
	"testing"

	"stampede/internal/lab"
	"stampede/internal/testkit/testenv"
)

// Each node is cut off in turn, and so also Pacemaker's coordinator and Stampede's sequencer. The changes begin right
// after the cut, so they normally wait for the new membership.
func TestBothSidesOfACutChangeAttributes(t *testing.T) {
	c := newCluster(t, 3, false, token)
	c.startAll()
	for i, alone := range c.nodes {
		writer, reader := c.nodes[(i+1)%3], c.nodes[(i+2)%3]
		name := "without-" + alone.Name
		testenv.Must(t, c.Lab.Cut(t.Context(), lab.Between([]int{alone.ID}, []int{writer.ID, reader.ID})...))
		alone.setTransient(name, "minority")
		writer.setTransient(name, "majority")
		writer.setPermanent(name, "majority")
		alone.setPermanent(name, "minority")

		c.until(alone.Name+" has its own changes, and no quorum", func() bool {
			return alone.prints("crm_mon -1", "partition WITHOUT quorum") &&
				alone.hasTransient(alone, name, "minority") && alone.hasPermanent(name, "minority")
		})
		for _, h := range []*host{writer, reader} {
			c.until(h.Name+" has the changes of the majority", func() bool {
				return h.hasTransient(writer, name, "majority") && h.hasPermanent(name, "majority")
			})
			if h.hasTransient(alone, name, "minority") {
				t.Fatalf("%s has an attribute that was set beyond the cut", h.Name)
			}
		}
		c.until("only the majority runs the resource", func() bool {
			return !alone.hasResource() && (writer.hasResource() || reader.hasResource())
		})

		// At a merge, Pacemaker keeps the configuration that has had more changes, whichever side was quorate.
		const lead = 5 // the elections at a merge make changes, too
		for n := 0; writer.epoch() < alone.epoch()+lead; n++ {
			writer.setPermanent("changes-"+name, fmt.Sprint(n))
		}
		testenv.Must(t, c.Lab.Heal(t.Context()))
		c.settle()
		for _, h := range c.nodes {
			h.setTransient(name, "merged")
		}
		for _, h := range c.nodes {
			c.until(h.Name+" has the majority's configuration, and the new attributes of all nodes", func() bool {
				lacks := func(owner *host) bool { return !h.hasTransient(owner, name, "merged") }
				return h.hasPermanent(name, "majority") && !slices.ContainsFunc(c.nodes, lacks)
			})
		}
	}
}

// setTransient sets an attribute of the host in pacemaker-attrd. It does not wait for other hosts.
func (h *host) setTransient(name, value string) {
	h.c.Helper()
	h.run(fmt.Sprintf("attrd_updater --name %s --update %s", name, value))
}

// hasTransient reports whether pacemaker-attrd at this host knows that a node has an attribute.
func (h *host) hasTransient(owner *host, name, value string) bool {
	return h.prints(fmt.Sprintf("attrd_updater --name %s --query --node %s", name, owner.Name), fmt.Sprintf("value=%q", value))
}

// setPermanent sets a property of the cluster in its configuration, and returns when Pacemaker has confirmed that.
func (h *host) setPermanent(name, value string) {
	h.c.Helper()
	h.run(fmt.Sprintf("crm_attribute --name %s --update %s", name, value))
}

// hasPermanent reports whether this host's copy of the configuration has a property.
func (h *host) hasPermanent(name, value string) bool {
	return h.prints("cibadmin --query --local --scope crm_config", fmt.Sprintf("name=%q value=%q", name, value))
}

// epoch returns the version of this host's copy of the configuration.
func (h *host) epoch() (epoch int) {
	h.c.Helper()
	out, err := h.Output("sh", "-c", `cibadmin --query --local | sed -n 's/^<cib .* epoch="\([0-9]*\)".*/\1/p'`)
	testenv.Must(h.c, err)
	_, err = fmt.Sscan(out, &epoch)
	testenv.Must(h.c, err)
	return epoch
}
