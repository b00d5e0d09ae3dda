package main

import (
	"fmt"
	"io"
	"maps"
	"net/netip"
	"slices"
	"time"

	"stampede/internal/diagnose/capture"
	"stampede/wire"
)

// maxSilence is how long a member may be silent before the summary names it. That is over twice the longest idle interval.
const maxSilence = 2 * time.Second

// roster tells from captured datagrams which processors have stopped or restarted. Its keys are their addresses.
type roster map[netip.AddrPort]liveness

// liveness is what a roster knows of one processor.
type liveness struct {
	member      bool // whether it has been in a configuration of the target, or is the target
	lastHeard   time.Time
	incarnation uint64 // from its last Join or Beacon; 0 before the first
	restarted   bool
}

// noteHeard notes that the sender of d runs. The datagram may be encrypted.
func (r roster) noteHeard(d *capture.Datagram) {
	l := r[d.From]
	l.lastHeard = d.Time
	r[d.From] = l
}

// noteMember notes that a processor is in the target's configuration.
func (r roster) noteMember(at netip.AddrPort) {
	l := r[at]
	l.member = true
	r[at] = l
}

// noteJoin looks for a restart in a Join or Beacon. A new incarnation shows it even if the capture has missed the start.
// If a member ends before its first Beacon is captured, the only sign is that it no longer has a configuration.
func (r roster) noteJoin(d *capture.Datagram) {
	var j wire.Join
	if j.Parse(d.Bytes[wire.HeaderBytes:]) != wire.OK {
		return
	}
	l := r[d.From]
	isNew := j.Incarnation != l.incarnation
	if l.incarnation == 0 {
		isNew = j.Config == wire.ConfigID{}
	}
	if l.member && isNew {
		l.restarted = true
	}
	l.incarnation = j.Incarnation
	r[d.From] = l
}

// forgetRestarts forgets the restarts that were seen so far.
func (r roster) forgetRestarts() {
	for at, l := range r {
		l.restarted = false
		r[at] = l
	}
}

// allHeardSince reports whether each member has sent something since t.
func (r roster) allHeardSince(t time.Time) bool {
	for _, l := range r {
		if l.member && l.lastHeard.Before(t) {
			return false
		}
	}
	return true
}

// printLosses prints a line for each member that has stopped or restarted, except for the target.
func (r roster) printLosses(out io.Writer, target netip.AddrPort) {
	for _, at := range slices.SortedFunc(maps.Keys(r), netip.AddrPort.Compare) {
		l := r[at]
		switch silence := time.Since(l.lastHeard); {
		case !l.member || at == target:
		case silence > maxSilence:
			fmt.Fprintf(out, "another member, %v, has been silent for %v: see in its log whether it has died\n", at, silence.Round(time.Second))
		case l.restarted:
			fmt.Fprintf(out, "another member, %v, has restarted: see in its log why it ended\n", at)
		}
	}
}
