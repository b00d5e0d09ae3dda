package replication_test

import (
	"fmt"
	"slices"

	"stampede/internal/replication"
	"stampede/internal/replication/trial"
)

// An act is something that an operator does at some sites, rightly or not. do reports whether it was possible.
type act struct {
	name  string
	where []sites // the choices
	do    func(o *operator, at sites) bool
}

var acts = []act{
	{"set the voters to", []sites{a | b | c, d | e, everyone}, (*operator).setVoters},
	{"wipe", []sites{a, a | b | c}, func(o *operator, at sites) bool { return o.wipe(at, 0) }},
	{"wipe with the list", []sites{a, a | b | c, everyone}, func(o *operator, at sites) bool {
		return o.wipe(at&o.reach(), o.founders)
	}},
	{"wipe with the list out of reach", []sites{a, a | b | c}, func(o *operator, at sites) bool {
		return o.wipeOutOfReach(at, o.founders)
	}},
	{"wipe with its own id out of reach", []sites{c}, func(o *operator, at sites) bool { return o.wipeOutOfReach(at, at) }},
	{"restore the first backup at", []sites{a, d, a | b}, (*operator).restoreFirst},
	{"restore the first backup, and add voters, at", []sites{a}, func(o *operator, at sites) bool {
		if !o.restoreFirst(at) {
			return false
		}
		o.check()
		o.setVoters(a | b | c | d)
		return true
	}},
	{"restore a new backup at", []sites{a}, func(o *operator, at sites) bool {
		i := o.confirming.first()
		return i >= 0 && o.restore(at, o.reach(), o.hosts[i].Disk)
	}},
	{"restore the first backup beside the service at", []sites{a, d}, func(o *operator, at sites) bool {
		return o.restore(at, at, o.backup)
	}},
	{"override at", []sites{a, d, a | b}, func(o *operator, at sites) bool {
		return o.beginHistories(at, o.reach(), func(i int) trial.Disk { return o.hosts[i].Disk })
	}},
	{"import at", []sites{a, a | b | c}, (*operator).importData},
	{"import different data at", []sites{a | b}, func(o *operator, at sites) bool {
		return o.beginHistories(at, o.reach(), o.imported)
	}},
	{"import beside the service at", []sites{c}, func(o *operator, at sites) bool {
		return o.beginHistories(at, at, func(int) trial.Disk { return o.imported(0) })
	}},
	{"switch off", []sites{a, c, b | c, d | e}, func(o *operator, at sites) bool {
		o.off |= at
		o.stop(at)
		o.connect()
		return true
	}},
	{"cut off", []sites{b | c, d | e}, func(o *operator, at sites) bool {
		o.apart = at
		o.connect()
		return true
	}},
	{"reunite", []sites{everyone}, func(o *operator, _ sites) bool { return o.reunite() }},
}

// reach returns the sites at which the operator can act.
func (o *operator) reach() sites { return everyone &^ o.off &^ o.apart }

func (o *operator) stop(set sites) {
	for i := range (set & o.up()).each {
		o.end(i)
		o.procs[i] = processor{}
	}
}

func (o *operator) launch(set sites) {
	for i := range set.each {
		o.procs[i].up = true
		o.hosts[i].Start(replication.Config{Founders: o.lists[i].ids(), Started: 1e12 + uint64(o.now/1e6), AwaitWitnesses: true})
		o.touched(i)
	}
}

// connect lets the sites on each side of the partition meet.
func (o *operator) connect() {
	o.form(o.up() & o.apart)
	o.form(o.up() &^ o.apart)
}

func (o *operator) reunite() bool {
	if o.off|o.apart == 0 {
		return false
	}
	o.launch(o.off)
	o.off = 0
	o.apart = 0
	o.connect()
	return true
}

func (o *operator) setVoters(set sites) bool {
	able := o.confirming
	for i := range o.up().each {
		if o.hosts[i].Core.AwaitsVoters() {
			able |= 1 << i
		}
	}
	i := able.first()
	if i < 0 {
		return false
	}
	ids := (set & o.having(o.lineage(i)) & o.up()).ids()
	if core := o.hosts[i].Core; core.VotersAre(ids) || core.SetVoters(o.now, ids) != nil {
		return false
	}
	origin := o.origins[o.lineage(i)]
	origin.vacant = false
	o.origins[o.lineage(i)] = origin
	o.touched(i)
	return true
}

// wipe starts replicas again with empty disks and a list of founders.
func (o *operator) wipe(set, list sites) bool {
	if set == 0 || set&^o.reach() != 0 {
		return false
	}
	o.stop(set)
	for i := range set.each {
		o.hosts[i].Disk = trial.Disk{}
		o.lists[i] = list
	}
	o.launch(set)
	o.connect()
	return true
}

// wipeOutOfReach is like wipe, but the replicas meet each other a second before they meet the rest.
func (o *operator) wipeOutOfReach(set, list sites) bool {
	if list == 0 || !o.wipe(set, list) {
		return false
	}
	o.form(set)
	o.pass(1)
	o.connect()
	return true
}

func (o *operator) restoreFirst(at sites) bool { return o.restore(at, o.reach(), o.backup) }

// restore is like beginHistories, but the histories wait for their voters if the backup had several.
func (o *operator) restore(at, restarted sites, backup trial.Disk) bool {
	count := replication.CountVoters(&backup.Snapshot)
	for _, e := range backup.Log {
		count.Add(&e)
	}
	_, _, voters := backup.End()
	return o.replaceDisks(at, restarted, func(int) trial.Disk { return backup }, count, len(voters) > 1)
}

func (o *operator) importData(at sites) bool {
	return o.beginHistories(at, o.reach(), func(int) trial.Disk { return o.imported(0) })
}

// imported returns a new backup of the data with a number.
func (o *operator) imported(data int) trial.Disk {
	disk := trial.Found(1)
	disk.Lineage = replication.ImportedHead(uint64(data), o.r.next()).Lineage
	o.origins[disk.Lineage] = origin{name: fmt.Sprint("data ", data)}
	return disk
}

// beginHistories overrides or imports at some sites. The other ones of those that are restarted get empty disks.
func (o *operator) beginHistories(at, restarted sites, source func(site int) trial.Disk) bool {
	return o.replaceDisks(at, restarted, source, replication.VoterCount{}, false)
}

func (o *operator) replaceDisks(at, restarted sites, source func(site int) trial.Disk, count replication.VoterCount, vacant bool) bool {
	var disks [maxSites]trial.Disk
	for i := range at.each {
		disk := source(i)
		disk.Log = slices.Clone(disk.Log)
		from := o.origins[disk.Lineage]
		w, err := replication.Override(&disk.Stored, []uint32{id(i)}, o.r.next())
		count.AwaitVoters(&w)
		if err != nil || !o.reach().has(i) || disk.Apply(&w) != nil {
			return false
		}
		o.origins[w.Lineage] = origin{name: from.name, restores: from.restores + 1, vacant: vacant}
		disks[i] = disk
	}
	o.stop(restarted)
	for i := range restarted.each {
		o.hosts[i].Disk = disks[i]
		o.lists[i] = 0
	}
	o.launch(restarted)
	o.connect()
	return true
}

// disturb interrupts the effects of an act at a random point, with a crash or a partition that lasts up to a second.
func (o *operator) disturb() {
	o.proceed(o.r.upTo(300))
	hit := sites(o.r.next()) & o.up() &^ o.failed
	var crashed sites
	if o.r.one(2) {
		crashed = hit
		o.note("%s crash", hit)
		o.stop(crashed)
		o.connect()
	} else {
		o.note("%s are parted from the others", hit)
		for _, side := range []sites{o.up() & o.apart, o.up() &^ o.apart} {
			o.form(side & hit)
			o.form(side &^ hit)
		}
	}
	if o.r.one(2) {
		o.pass(1)
	} else {
		o.proceed(o.r.upTo(300))
	}
	o.launch(crashed)
	o.connect()
}
