package sim

import (
	"fmt"
	"time"

	"stampede/wire"
)

// replay lets an outsider send again what it has recorded: replay join of 2 times 5. It draws
// one of the datagrams each time.
type replay struct {
	Class   class              `option:"*"`
	Of      *wire.ProcessorID  `option:"of"`      // processor whose recorded datagrams are replayed; nil = any processor
	To      []wire.ProcessorID `option:"to"`      // receivers of the replayed datagrams; nil = all processors
	Spoofed bool               `option:"spoofed"` // whether a replayed datagram has the source address of its original sender
	Times   *int               `option:"times" range:"1..1048576"`
	Every   time.Duration      `option:"every"`
}

// maxRecorded bounds the datagrams that an outsider records.
const maxRecorded = 1 << 16

// record keeps a datagram for replays.
func (w *world) record(p parcel) {
	if len(w.recorded) < maxRecorded {
		w.recorded = append(w.recorded, p)
	} else {
		w.recorded[w.datagrams%maxRecorded] = p
	}
}

func (c replay) run(w *world) {
	times := 1
	if c.Times != nil {
		times = *c.Times
	}
	w.replay(&c, times)
}

// replay sends a recorded datagram again, and plans the next.
func (w *world) replay(c *replay, times int) {
	if w.converged {
		return
	}
	if p := w.drawRecorded(c); p.b != nil {
		w.log("%v replays what %v sent: %s", w.outsider, p.from, dump(p.clear))
		if p.forged = true; !c.Spoofed {
			p.from = w.outsider
		}
		w.sendTo(c.To, nil, p)
		w.coverage.Replays++
	}
	if times--; times > 0 {
		w.At(w.Now+int64(c.Every), func() { w.replay(c, times) })
	}
}

// drawRecorded returns a recorded datagram that a replay is about, or none if it does not find
// one soon.
func (w *world) drawRecorded(c *replay) parcel {
	for range min(len(w.recorded), 100) {
		p := w.recorded[w.rng.IntN(len(w.recorded))]
		if (c.Class.kinds == 0 || c.Class.kinds>>p.kind&1 != 0) && (c.Of == nil || p.from.id == *c.Of) {
			return p
		}
	}
	return parcel{}
}

// attack writes what an outsider does.
func (g *generator) attack() {
	if g.chance(25) {
		g.attackLater()
	}
	for again := true; again; again = g.chance(40) {
		if g.chance(40) {
			g.forge()
		} else {
			g.replay(g.time())
		}
	}
}

// attackLater writes that what was recorded arrives hours later, in other lives of the
// processors.
func (g *generator) attackLater() {
	end := g.length + 10*g.detect // other faults have ended
	t := end + 3*time.Hour
	g.at(end, "crash all")
	g.at(t, "start all")
	g.length = t + 4*g.detect
	for again := true; again; again = g.chance(60) {
		g.replay(t + time.Duration(g.rng.Int64N(int64(4*g.detect))))
	}
}

func (g *generator) replay(t time.Duration) {
	text := "replay"
	if g.shape.Links > 1 && g.chance(30) {
		text += " hello"
	} else if g.chance(70) {
		text += " " + pick(g, "stream", "ack", "nack", "join", "beacon", "propose", "answer", "state", "hold", "install", "leave")
	}
	if g.chance(30) {
		text += fmt.Sprintf(" of %d", g.id())
	}
	if g.chance(30) {
		text += fmt.Sprintf(" to %d", g.id())
	}
	if g.chance(50) {
		text += " spoofed"
	}
	g.at(t, "%s times 1/10/100 every %v", text, (g.detect / time.Duration(pick(g, 10, 100))).Round(time.Microsecond))
}

func (g *generator) forge() {
	kind := pick(g, "stream", "ack", "nack", "join", "beacon", "propose", "answer", "state", "hold", "install", "leave")
	text := fmt.Sprintf("forge %s%s as %d", kind, g.changes(newBody(datagramKinds[kind])), g.id())
	if g.chance(60) {
		text += " spoofed"
	}
	if g.chance(30) {
		text += " key"
	}
	g.at(g.time(), "%s times 1/1/5 every 1ms", text)
}
