package replication

import "stampede/internal/replication/model"

// A diskCopy is an earlier state of one disk. A run puts at most one back, because two disks can have the only copies of
// an entry.
type diskCopy struct {
	owner model.Host
	disk  Stored
	image image
	used  bool
}

// witness lets a host store what it has seen of the voters.
func (c *cluster) witness(i model.Host) {
	core := c.input(i)
	c.hosts[i].witnessed = core.Witness()
	c.oracle.trace.noteSightings(i, core.exchange.sightings)
}

// tear restarts a host in doubt, although its disk has lost nothing.
func (c *cluster) tear(i model.Host) {
	h := &c.hosts[i]
	if !h.disk.Counts {
		return
	}
	c.witness(i)
	h.disk.Counts = false
	c.restartWithFault(i, fact{kind: factTear, host: i})
}

func (c *cluster) copyDisk(i model.Host) {
	if h := &c.hosts[i]; !c.copied.used && h.disk.Counts && h.diskImage().last.index > 0 {
		c.copied = diskCopy{owner: i, disk: h.disk, image: h.diskImage()}
	}
}

// putBack restarts the owner of the copy with it. Unless it is in doubt, only witnesses can prevent a loss, so then all
// other hosts must expose it.
func (c *cluster) putBack(inDoubt bool) {
	old := &c.copied
	if old.used || !old.disk.Counts {
		return
	}
	f := fact{kind: factDamage, host: old.owner, image: old.image}
	if !inDoubt {
		f.kind = factRevert
		for w := range c.all().Without(old.owner).All {
			c.witness(w)
			if !c.hosts[w].core.exchange.sightings.exposes(idOf(old.owner), old.image.last) {
				return
			}
		}
	}
	old.used = true
	h := &c.hosts[old.owner]
	h.disk = old.disk
	h.disk.Counts = !inDoubt
	h.witnessed = nil
	c.oracle.promised[old.owner] = 0
	c.restartWithFault(old.owner, f)
}

func (c *cluster) restartWithFault(i model.Host, f fact) {
	c.hosts[i].endpoint = endpoint{}
	c.oracle.trace.add(f)
	c.start(i)
}

// mayBeExposed reports whether a host's disk was put back, and is still older than a witness has seen it.
func (c *cluster) mayBeExposed(i model.Host) bool {
	if !c.copied.used || c.copied.owner != i {
		return false
	}
	for w := range c.all().All {
		core := c.hosts[w].core
		pending := position{core.exchange.number, core.epoch.accepted(idOf(i))} // which becomes a sighting at the epoch's end
		if last := c.hosts[i].diskImage().last; core.exchange.sightings.exposes(idOf(i), last) || pending.index > 0 && last.compare(pending) < 0 {
			return true
		}
	}
	return false
}
