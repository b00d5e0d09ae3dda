package replication

import (
	"fmt"
	"math/rand/v2"

	"stampede/internal/replication/model"
)

// A move is one act, and then a number of events: sends, deliveries, syncs and work of the machines.
type move struct {
	act    act
	at     model.Host  // where a command, a change or a Call begins
	hosts  model.Hosts // the new voters, or those whom the act concerns
	holds  holds
	events int
	seed   uint64 // decides the order of the events
}

// untilQuiet is more events than any move can cause.
const untilQuiet = 20_000

type act uint8

const (
	actWait act = iota
	actFound
	actRegroup
	actRegroupCarryingOver
	actCommand
	actCommandOnce
	actBurst
	actCall
	actRead
	actSetVoters
	actChangeVoters
	actCrash
	actCrashInDaemon
	actLoseDisk
	actTear
	actCopyDisk
	actDamage
	actRevert
	actSnapshot
	actTimeOut
	actHeal
)

// actTexts are formats for move.hosts and move.at.
var actTexts = [...]string{
	actWait:                "%.0[1]sThe replicas go on", // Sprintf complains unless a verb is used.
	actFound:               "All start with the voters %[1]v",
	actRegroup:             "%[1]v form a configuration",
	actRegroupCarryingOver: "%[1]v form a configuration, which gets their unsent messages",
	actCommand:             "%[2]v gets a command",
	actCommandOnce:         "%[2]v gets a command whose caller gives up",
	actBurst:               "%[2]v gets four commands",
	actCall:                "%[2]v sends a Call",
	actRead:                "%[1]v get a read",
	actSetVoters:           "%[2]v is asked to set the voters to %[1]v",
	actChangeVoters:        "%[2]v is asked to add and remove voters, leaving %[1]v",
	actCrash:               "%[1]v restart",
	actCrashInDaemon:       "%[1]v restart while their daemons go on",
	actLoseDisk:            "%[1]v lose their disks, as far as the service can spare them",
	actTear:                "%[1]v restart with a torn write",
	actCopyDisk:            "The disk of %[2]v is copied",
	actDamage:              "%.0[1]sThe owner of the copy restarts with it, in doubt",
	actRevert:              "%.0[1]sThe owner of the copy restarts with it, if all others have seen it further",
	actSnapshot:            "%[1]v take snapshots",
	actTimeOut:             "%[1]v reach their next deadline",
	actHeal:                "%[1]v are connected, and each gets a command and a read",
}

// holds has, for each kind of delay, the hosts that suffer it during a move.
type holds [len(holdTexts)]model.Hosts

const (
	holdAll = iota
	holdSyncs
	holdEntries
	holdAgreed
	holdSends
	holdMachine
	holdReceivers // These get only Agreed messages from holdSenders.
	holdSenders
)

var holdTexts = [...]string{
	holdAll:       "do nothing",
	holdSyncs:     "sync nothing",
	holdEntries:   "sync no entries",
	holdAgreed:    "deliver no Agreed messages",
	holdSends:     "send nothing",
	holdMachine:   "apply nothing",
	holdReceivers: "get only Agreed messages from",
	holdSenders:   "",
}

func (m move) String() string {
	text := fmt.Sprintf(actTexts[m.act], m.hosts, m.at)
	for kind, hosts := range m.holds[:holdSenders] {
		if hosts != 0 {
			text += fmt.Sprintf("; %v %s", hosts, holdTexts[kind])
		}
	}
	if m.holds[holdReceivers] != 0 {
		text += " " + m.holds[holdSenders].String()
	}
	if m.events != untilQuiet {
		text += fmt.Sprintf("; only %d events follow", m.events)
	}
	return text
}

type dice struct{ *rand.Rand }

func newDice(seed uint64) dice { return dice{rand.New(rand.NewPCG(seed, 0))} }

func (d dice) oneIn(n int) bool { return d.IntN(n) == 0 }

// hosts returns some of the first n hosts, at least one.
func (d dice) hosts(n int) model.Hosts { return model.Hosts(1 + d.IntN(int(model.FirstHosts(n)))) }

// An observer is called after each event of a move, with the number of events so far and the host of the last one.
type observer func(events int, host model.Host)

// play makes a move. observe may be nil.
func (c *cluster) play(m *move, observe observer) {
	d := newDice(m.seed)
	switch m.act {
	case actFound:
		c.oracle = newOracle(m.hosts)
		for i := range c.all().All {
			c.start(i)
		}
		c.regroup(c.all(), true)
	case actRegroup, actRegroupCarryingOver:
		c.regroup(m.hosts, m.act == actRegroupCarryingOver)
	case actCommand:
		c.submit(m.at)
	case actCommandOnce:
		serial := c.submit(m.at)
		c.input(m.at).Abandon(serial)
	case actBurst:
		for range 4 {
			c.submit(m.at)
		}
	case actCall:
		c.input(m.at).exchange.call()
	case actRead:
		for i := range m.hosts.All {
			c.read(i)
		}
	case actSetVoters:
		err := c.input(m.at).SetVoters(c.now, idsOf(m.hosts))
		if err == nil {
			c.changes++
		}
		c.take(m.at) // The oracle must know of the change before a disk is lost.
	case actChangeVoters:
		core := c.input(m.at)
		core.ChangeVoters(c.now, idsOf(m.hosts), idsOf(hostsOf(core.ledger.log.voters())&^m.hosts))
		c.changes++
	case actCrash, actCrashInDaemon, actLoseDisk:
		for i := range m.hosts.All {
			c.restart(i, m.act == actLoseDisk || c.memory, m.act == actCrashInDaemon)
		}
	case actTear:
		for i := range m.hosts.All {
			c.tear(i)
		}
	case actCopyDisk:
		c.copyDisk(m.at)
	case actDamage, actRevert:
		c.putBack(m.act == actDamage)
	case actSnapshot:
		for i := range m.hosts.All {
			c.snapshot(i)
		}
	case actTimeOut:
		c.timeOut(m.hosts)
	case actHeal:
		c.checkProgress(m.hosts, d)
		return
	}
	c.runEvents(m.events, &m.holds, d, observe)
}

// runEvents lets events happen in a random order, up to a limit, or until all that are left are held.
func (c *cluster) runEvents(limit int, held *holds, d dice, observe observer) {
	active := c.all() &^ held[holdAll]
	for events, untried := 0, active; events < limit && untried != 0; {
		i := model.Host(d.IntN(c.size))
		if !untried.Has(i) {
			continue
		}
		happened := c.tryEvent(i, held, d)
		if !happened && !c.hosts[i].untaken {
			untried = untried.Without(i)
			continue
		}
		untried = active
		events++
		if events == untilQuiet {
			violate("progress", "the replicas never come to rest")
		}
		if c.hosts[i].untaken && !d.oneIn(4) { // Several inputs may share a Take.
			c.take(i)
		}
		if observe != nil {
			observe(events, i)
		}
	}
}

// tryEvent lets one event happen at a host, if any can.
func (c *cluster) tryEvent(i model.Host, held *holds, d dice) (happened bool) {
	senders := c.all()
	if held[holdReceivers].Has(i) {
		senders &^= held[holdSenders]
	}
	const kinds = 5
	first := d.IntN(kinds)
	for k := 0; k < kinds && !happened; k++ {
		switch (first + k) % kinds {
		case 0:
			happened = !held[holdSends].Has(i) && c.send(i)
		case 1:
			happened = !held[holdAgreed].Has(i) && c.deliverAgreed(i)
		case 2:
			happened = c.deliverOther(i, senders, d.oneIn(4))
		case 3:
			happened = !held[holdSyncs].Has(i) && c.sync(i, held[holdEntries].Has(i))
		case 4:
			happened = !held[holdMachine].Has(i) && c.work(i)
		}
	}
	return happened
}

// drawMove chooses a move. Holds tend to last until the next configuration.
func (c *cluster) drawMove(d dice, last holds) move {
	m := move{at: model.Host(d.IntN(c.size)), hosts: d.hosts(c.size), holds: last, events: untilQuiet, seed: d.Uint64()}
	m.act = c.drawAct(d, m.at)
	if m.act == actWait || d.oneIn(3) || m.act == actRegroup && !d.oneIn(4) {
		m.holds = drawHolds(d, c.size)
	}
	if d.oneIn(4) {
		m.events = d.IntN(1 << d.IntN(8))
	}
	switch m.act {
	case actRegroup:
		if d.oneIn(2) {
			m.hosts |= d.hosts(c.size)
		}
		if !d.oneIn(4) {
			m.holds[holdAll] = c.all() &^ m.hosts
		}
	case actSetVoters:
		for m.hosts.Len() < c.minVoters {
			m.hosts = d.hosts(c.size)
		}
	}
	if variant, ok := actVariants[m.act]; ok && d.oneIn(4) {
		m.act = variant
	}
	return m
}

// actVariants has the rarer form of some acts.
var actVariants = map[act]act{
	actRegroup:     actRegroupCarryingOver,
	actCommandOnce: actCommand,
	actSetVoters:   actChangeVoters,
	actCrash:       actCrashInDaemon,
}

func (c *cluster) drawAct(d dice, at model.Host) act {
	acts := append([]act{actRegroup, actRegroup, actRegroup, actCrash, actWait}, c.acts...)
	if c.hosts[at].core.exchange.phase == open {
		acts = append(acts, actCommandOnce, actCommandOnce, actCommandOnce)
		if c.changes < c.maxChanges {
			acts = append(acts, actSetVoters, actSetVoters)
		}
	}
	return acts[d.IntN(len(acts))]
}

func drawHolds(d dice, size int) (held holds) {
	for kind := range held {
		if d.oneIn(6) {
			held[kind] = d.hosts(size)
		}
	}
	held[holdSenders] = d.hosts(size)
	held[holdSenders] |= d.hosts(size)
	if d.oneIn(3) { // Epochs that open but reach only some disks make the logs differ.
		held[holdEntries] = d.hosts(size)
	}
	return held
}
