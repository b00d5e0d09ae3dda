// Package verdict explains the result of a test of package reach to an operator. It is a package of its own because each
// daemon takes part in such tests, and a library should not import the doctor and terminal code for that.
package verdict

import (
	"cmp"
	"fmt"
	"io"
	"strings"
	"time"

	"stampede/internal/diagnose/doctor"
	"stampede/internal/diagnose/reach"
	"stampede/internal/text/table"
)

// Print writes a table of what each host hears of each other one.
func Print(w io.Writer, r *reach.Result) error {
	if r.Link > 0 {
		fmt.Fprintf(w, "link %d\n", r.Link)
	}
	for i := range r.Hosts {
		fmt.Fprintf(w, "host %d: %s\n", i+1, r.Hosts[i].String())
	}
	var t table.Table
	full := fmt.Sprintf("%d B", r.Datagram)
	t.Row("hosts", "short", full, "train", "short", full, "train", "largest", "trip p50/max")
	for i := range r.Links {
		l := &r.Links[i]
		row := []any{fmt.Sprintf("%d→%d", l.From+1, l.To+1)}
		for way, h := range l.Heard {
			switch {
			case h.Received > 0:
				row = append(row, percent(h))
			case reach.Way(way) < reach.Unicast && !r.Multicast:
				row = append(row, "-")
			default:
				row = append(row, "none")
			}
		}
		row = append(row, fmt.Sprintf("%d B", l.Largest))
		if trip := cmp.Or(l.UnicastTrip, l.MulticastTrip); trip != (reach.Trip{}) {
			row = append(row, fmt.Sprintf("%v/%v", trip.P50.Round(time.Microsecond), trip.Max.Round(time.Microsecond)))
		}
		t.Row(row...)
	}
	head := t.String()
	first, second := strings.Index(head, "short"), strings.LastIndex(head, "short")
	_, err := fmt.Fprintf(w, "\n%*s%-*s%s\n%s", first, "", second-first, "multicast", "unicast", head)
	c := &r.Counters
	if invalid := c.Foreign + c.Damaged + c.Absurd; invalid+c.Clusters+c.Strangers > 0 {
		_, err = fmt.Fprintf(w, "also arrived: datagrams that are not valid %d, of other clusters %d, of more than %d hosts %d\n", invalid, c.Clusters, reach.MaxHosts, c.Strangers)
	}
	return err
}

// Judge returns what the result means for a cluster of these hosts. expect is the number
// of other hosts; 0 means at least one.
func Judge(r *reach.Result, expect int) (all []doctor.Finding) {
	add := func(g doctor.Grade, brings, change, found string, arg ...any) {
		f := doctor.Finding{Topic: "reach", Grade: g, Link: r.Link, Found: fmt.Sprintf(found, arg...), Brings: brings}
		if change != "" {
			f.Change = []string{change}
		}
		all = append(all, f)
	}
	if len(r.Strays) > 0 {
		add(doctor.Better, "links that fail independently", "give each link a switch of its own, and plug the same link of all hosts into it",
			"%s belongs to the network of link %d, and is heard here: the two links are in one switch, or the cables of a host are crossed", r.Strays[0].Address, r.Strays[0].Link)
	}
	for _, a := range r.Mute {
		add(doctor.Unknown, "", "stampede status there says whom it hears", "the processor at %v is heard, and takes no part in the test: its version is older, or it hears nothing of this host", a)
	}
	if n := len(r.Hosts) - 1 + len(r.Mute); n < max(expect, 1) {
		change := "run stampede check --reach on all hosts at the same time, with the same cluster and the same group or peers, or the same corosync.conf, and let UDP pass the firewalls"
		if r.Multicast {
			change += "; without multicast, as in most clouds, use unicast (peers), and across routers raise ttl"
		}
		if r.Hosts[0].Address.Addr().IsLoopback() {
			change = "set bind to an address of this host (ring0_addr in corosync.conf): other hosts cannot reach " + r.Hosts[0].Address.Addr().String()
		}
		add(doctor.Bad, "a cluster", change, "other hosts heard, by multicast or unicast: %d of %d", n, max(expect, 1))
	}
	if r.Unheard > 0 {
		add(doctor.Bad, "a cluster of all hosts", "let UDP from them pass firewalls and routes", "hosts that others hear and this one does not: %d", r.Unheard)
	}
	for i := range r.Links {
		judgeLink(r, &r.Links[i], add)
	}
	if len(r.Hosts) > 1 && (len(all) == min(1, len(r.Strays)) || len(r.Hosts)-1 < max(expect, 1) && len(all) == 1) {
		ways := "unicast"
		if r.Multicast {
			ways = "multicast and unicast"
		}
		add(doctor.Good, "", "", "%d hosts hear each other by %s, with full datagrams of %d bytes and with trains", len(r.Hosts), ways, r.Datagram)
	}
	for i := range r.Links {
		if l := &r.Links[i]; l.Duplicates > 0 {
			add(doctor.Better, "no bandwidth wasted on copies", "look for a loop, a mirrored port, or a bond in broadcast mode",
				"datagrams of %s to %s were duplicated: %d further copies arrived", &r.Hosts[l.From], &r.Hosts[l.To], l.Duplicates)
		}
	}
	if r.Overruns > 0 {
		add(doctor.Better, "room for the bursts of several senders", "see receive-buffer", "%d packets were dropped by this host, not on the way: its receive buffer was full", r.Overruns)
	}
	if r.Damaged > 0 {
		add(doctor.Better, "no losses", "see checksums", "%d datagrams arrived with a wrong checksum", r.Damaged)
	}
	return all
}

// judgeLink adds the worst finding about a link, if there is one.
func judgeLink(r *reach.Result, l *reach.Link, add func(g doctor.Grade, brings, change, found string, arg ...any)) {
	from, to, h := r.Hosts[l.From].String(), r.Hosts[l.To].String(), &l.Heard
	arrives := func(unicast, multicast reach.Way) bool {
		return h[unicast].Received > 0 && (!r.Multicast || h[multicast].Received > 0)
	}
	switch {
	case h[reach.Unicast].Received == 0:
		add(doctor.Bad, "a cluster of both", "let UDP between them pass firewalls and routes", "nothing of %s reaches %s", from, to)
	case !arrives(reach.Unicast, reach.Multicast):
		add(doctor.Bad, "one datagram for all members, as the settings say",
			"let the switches between them forward the group (IGMP snooping needs a querier), or set peers instead of multicast",
			"multicast of %s does not reach %s, unicast does", from, to)
	case h[reach.UnicastFull].Received > 0 && !arrives(reach.UnicastFull, reach.MulticastFull):
		add(doctor.Bad, "long messages arrive", "a smaller mtu for all hosts, or set peers instead of multicast",
			"multicast datagrams of %d bytes of %s do not reach %s, unicast ones do", r.Datagram, from, to)
	case !arrives(reach.UnicastFull, reach.MulticastFull):
		add(doctor.Bad, "long messages arrive", fmt.Sprintf("mtu = %d for all hosts, or the same MTU on the whole way", l.Largest+reach.OverheadBytes(r.Hosts[0].Address)),
			"datagrams of %d bytes of %s do not reach %s; %d bytes do", r.Datagram, from, to, l.Largest)
	case !arrives(reach.UnicastTrain, reach.MulticastTrain):
		add(doctor.Bad, "what is sent in bursts arrives", `gso = "off" at the first, or gro = "off" at the second`,
			"trains of datagrams of %s do not reach %s, lone ones do", from, to)
	default:
		var lost []string
		for w, h := range l.Heard {
			if h.Expected > 0 && h.Share() < 0.99 { // fewer losses do not show in the throughput
				lost = append(lost, fmt.Sprintf("%s %d of %d", strings.ReplaceAll(reach.Way(w).String(), "_", " "), h.Expected-h.Received, h.Expected))
			}
		}
		if lost != nil {
			add(doctor.Better, "nothing has to be sent twice", "look for overload or bad cables on the way: ethtool -S, nstat, the counters of the switch",
				"datagrams of %s to %s were lost: %s", from, to, strings.Join(lost, ", "))
		}
	}
}

// percent returns the share with three digits. It is 100% only if no probe was lost.
func percent(h reach.Heard) string {
	if h.Received < h.Expected {
		return fmt.Sprintf("%.3g%%", min(100*h.Share(), 99.9))
	}
	return "100%"
}
