package evs

import (
	"fmt"
	"slices"

	"stampede/batch"
	"stampede/sock"
)

// prefersUDP returns SendBatch.PreferUDP for a batch without other membership datagrams than Beacons.
func (l *loop) prefersUDP(now int64, out *batch.SendBatch, hasBeacon bool) bool {
	if !l.usesFrames() {
		return false
	}
	timeout := int64(l.fresh.failureTimeout())
	l.frames.noteDoubts(now, l.core.Doubts(), timeout)
	if s := l.core.Session(); s != nil {
		l.frames.noteTrains(s.LostTrains(), l.core.AvoidsTrains(now))
	}
	return l.frames.prefersUDP(now, out) || hasBeacon && l.frames.takeBeacon(now, timeout)
}

// usesFrames reports whether a packet socket was asked for, or is in use.
func (l *loop) usesFrames() bool {
	return l.cfg.Socket.Kind >= SocketRaw || l.net.facts.Kind >= sock.Raw
}

// reportSocket tells operators what the socket does without. A setting that is not in effect is a warning.
func (l *loop) reportSocket() {
	if text := l.frames.finding(); text != l.framesFinding {
		if l.framesFinding = text; text != "" {
			l.log.warn(text)
		} else {
			l.log.info("the frames of the packet socket arrive again")
		}
		l.stats.setSocketProblem("frames", text)
	}
	if l.net.degradations == nil {
		return
	}
	degradations := l.net.degradations.Degradations()
	l.reportSizeRefusals(degradations)
	for _, d := range degradations {
		setting := l.cfg.Socket.settingFor(d.What)
		if setting == "" {
			l.log.info("degraded", "what", d.What, "cause", d.Cause)
			continue
		}
		text := setting + " is not in effect"
		l.log.warn(text, "what", d.What, "cause", d.Cause)
		l.stats.setSocketProblem(d.What, fmt.Sprintf("%s: %v", text, d.Cause))
		if !slices.Contains(l.fallbacks, d.What) {
			l.fallbacks = append(l.fallbacks, d.What)
		}
	}
	if i := slices.IndexFunc(l.fallbacks, l.hasRecovered); i >= 0 {
		l.log.info(l.cfg.Socket.settingFor(l.fallbacks[i]) + " is in effect again")
		l.stats.setSocketProblem(l.fallbacks[i], "")
		l.fallbacks = slices.Delete(l.fallbacks, i, i+1)
	}
}

// hasRecovered reports whether all links use the feature of a sock.Degradation again.
func (l *loop) hasRecovered(feature string) bool {
	for _, k := range l.links.infos() {
		if inUse := feature == k.Kind.String() || feature == "gso" && k.GSO.Mode == sock.ModeOn; !inUse {
			return false
		}
	}
	return true
}

// settingFor returns the setting that asks for the feature of a sock.Degradation, or "" if none does.
func (o *Socket) settingFor(feature string) string {
	switch {
	case feature == "raw", feature == "ring":
		return fmt.Sprintf("socket = %q", feature)
	case feature == "gso" && o.GSO == SwitchOn, feature == "gro" && o.GRO == SwitchOn:
		return feature + ` = "on"`
	case feature == "dscp":
		return feature
	case feature == "receive buffer" && o.ReceiveBufferBytes != 0:
		return "receive-buffer"
	case feature == "busy-poll" && o.Kind == SocketRing: // other kinds still poll the card, only less well
		return feature
	}
	return ""
}
