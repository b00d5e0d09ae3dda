package fabric

import (
	"fmt"
	"slices"
)

// A host that cannot keep up drops or delays packets before they reach a socket, which looks like a fault of its port.
// The test cannot tell the two apart. Several drivers update their counters only every one or two seconds, and some
// count a full ring in rx_dropped, which also grows with frames of unknown protocols. So the advice names both causes.

// lookalikeTopics are the topics of the findings that a full receive ring or a busy interrupt core can also cause.
var lookalikeTopics = []string{"loss", "speed", "incast", "slow"}

// adviseOnLookalikes adds those causes to the advice of the findings, and a note on how to tell them from a bad port.
func (r *Result) adviseOnLookalikes() {
	found := false
	var hosts []string
	for i := range r.Findings {
		if f := &r.Findings[i]; slices.Contains(lookalikeTopics, f.Topic) {
			f.Change += "; a full receive ring or a busy interrupt core looks the same (see the note)"
			hosts = append(hosts, f.Hosts...)
			found = true
		}
	}
	if !found {
		return
	}
	about := []string{}
	for _, h := range r.Hosts {
		if slices.Contains(hosts, h.Name) {
			about = append(about, h.Name)
		}
	}
	r.Notes = append(r.Notes, Note{"host", about, fmt.Sprintf(lookalikeNote, r.nicOf(about))})
}

const lookalikeNote = `to tell a slow host from a bad port, run "ethtool -S %[1]s" on the receiver before a test, and again two seconds after it. ` +
	`If CRC or symbol errors grow, the cable is bad. If missed, dropped, discarded or out-of-buffer packets grow, the receive ring overflows: ` +
	`"ethtool -g %[1]s" shows how large it can be. If "mpstat -P ALL 1" shows a core near 100 %% in %%soft during the test, interrupts are the limit`

// nicOf returns the name of a NIC of the first of the named hosts, or of any host if none is named.
func (r *Result) nicOf(names []string) string {
	for _, h := range r.Hosts {
		if len(h.Ports) > 0 && (len(names) == 0 || h.Name == names[0]) {
			return h.Ports[0]
		}
	}
	return "eth0"
}
