package chaos

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"stampede/internal/verify/diagnosis"
)

// This file checks that each diagnosis in the processors' logs is true of the faults that the lab has
// made. The lab does not control how busy its machine is. So it accepts what overload can cause, such
// as a silence or a pause. The simulator judges those claims, too.

// logged is a claim in the log of a host.
type logged struct {
	diagnosis.Claim
	host  int
	about int   // id of the processor that the log line names; 0 = none
	at    int64 // timestamp of the log line, in Unix ns by the host's wall clock
	line  string
}

var (
	timeField      = regexp.MustCompile(`^time=(\S+)`)
	processorField = regexp.MustCompile(` processor=(\d+)`)
)

// claimsIn returns the claims in the warnings of a host's log.
func claimsIn(host int, log string) (all []logged) {
	for line := range strings.Lines(log) {
		stamp := timeField.FindStringSubmatch(line)
		if stamp == nil || !strings.Contains(line, " level=WARN ") {
			continue
		}
		at, err := time.Parse(time.RFC3339, stamp[1])
		if err != nil {
			continue // a client of the user may write anything
		}
		l := logged{host: host, at: at.UnixNano(), line: strings.TrimSpace(line)}
		if m := processorField.FindStringSubmatch(line); m != nil {
			l.about, _ = strconv.Atoi(m[1])
		}
		for _, l.Claim = range diagnosis.Claims(line) {
			all = append(all, l)
		}
	}
	return all
}

// readClaims returns the claims in the logs of all hosts.
func (c *cluster) readClaims() (all []logged, err error) {
	for _, h := range c.hosts[1:] {
		for i := range h.traces {
			log, err := os.ReadFile(c.logFile(h, i))
			if err != nil {
				return nil, err
			}
			all = append(all, claimsIn(h.id, string(log))...)
		}
	}
	return all, nil
}

// logFile returns the path of the processor's log for a life of a host, counted from 0.
func (c *cluster) logFile(h *host, life int) string {
	base := strings.TrimSuffix(h.traces[life], filepath.Ext(h.traces[life]))
	if c.o.Daemon {
		return base + "-daemon.log"
	}
	return base + ".log"
}

// judgeClaims returns an error if there is a false diagnosis among the claims.
func judgeClaims(all []logged, done []Done, o *Options) error {
	if wrong := falseClaims(all, done, o); len(wrong) > 0 {
		l := &wrong[0]
		return failure{fmt.Errorf("false diagnoses in the logs: %d; the first one (%s), at host %d:\n%s", len(wrong), l.Kind, l.host, l.line)}
	}
	return nil
}

// falseClaims returns the claims that no fault explains.
func falseClaims(all []logged, done []Done, o *Options) []logged {
	overloaded := slices.ContainsFunc(all, func(l logged) bool { return l.Kind == diagnosis.Stall || l.Kind == diagnosis.Starved })
	return slices.DeleteFunc(slices.Clone(all), func(l logged) bool {
		clockJumps := slices.ContainsFunc(done, func(d Done) bool { return d.Kind == Clock && slices.Contains(d.Hosts, l.host) })
		earlier := func(d Done) bool { return clockJumps || d.Began <= l.at+int64(time.Millisecond) } // logs have milliseconds
		// follows reports whether a fault of one of the kinds has begun before the claim, at a host or, for 0, anywhere.
		follows := func(host int, kinds ...Kind) bool {
			return slices.ContainsFunc(done, func(d Done) bool {
				return earlier(d) && slices.Contains(kinds, d.Kind) && (host == 0 || slices.Contains(d.Hosts, host))
			})
		}
		switch l.Kind {
		case diagnosis.Silence, diagnosis.NoAcks, diagnosis.Stall, diagnosis.Starved, diagnosis.Flapping, diagnosis.LateAnswers, diagnosis.Unfetched, diagnosis.Overdue:
			return true // the machine may be overloaded
		case diagnosis.OneWay, diagnosis.Repeats:
			return overloaded || follows(0, Pause, Down, Loss, Partition, OneWay, Link, Multicast)
		case diagnosis.Crash: // the lab also kills a processor that is starting when its interface or clock changes
			return follows(l.about, Kill, Restarts, Forget, Leave, Full, Down, Clock) || follows(0, Sequencer, Power)
		case diagnosis.MulticastLost:
			return follows(l.about, Multicast)
		case diagnosis.UnicastLost:
			return follows(l.host, Down) || follows(l.about, Down) // until ARP has found the address again
		case diagnosis.HostNetwork:
			return follows(l.host, Down, Cable, IfDown, Flap)
		case diagnosis.LinkFails:
			return overloaded || follows(0, Pause, Down, Loss, Partition, OneWay, Link, Multicast) ||
				slices.ContainsFunc(done, func(d Done) bool { return int64(d.On) == l.Number && earlier(d) })
		case diagnosis.SlowProgram:
			return overloaded || follows(l.host, Pause, Hang, Slow, Full)
		case diagnosis.SmallMTU: // the user may have set more than the lab's network carries
			return slices.ContainsFunc(o.NodeArgs, func(arg string) bool { return strings.HasPrefix(arg, "--mtu") })
		case diagnosis.Crowded:
			return o.Hosts > fewestMembers
		}
		return false // all hosts are honest, have the same settings, and get undamaged datagrams and trains
	})
}

// fewestMembers is a number of members for which a configuration has room with any usual size of datagrams.
const fewestMembers = 200
