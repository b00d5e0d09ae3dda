package bench

import (
	"cmp"
	"time"

	"stampede/evs"
)

// The values of Kill that end a host. In a run with a fault, the role of the sequencer is fixed at host 1, as is that of
// Raft's leader. So all workers know beforehand whose messages will end early.
const killSequencer, killMember = "sequencer", "member"

// minAfterKill is the shortest measured time in which a busy machine notices a
// death (evs.Config.FailureTimeout) and recovers from it.
const minAfterKill = time.Second

func (s *Scenario) validateFault(refuse func(bool, string, ...any)) {
	daemon := vias.of(s.Via).daemon()
	kill := killings.of(s.Kill)
	refuse(kill && s.Hosts < 3, "kill %s with %d hosts: it takes three, so that two survive and can be compared", s.Kill, s.Hosts)
	refuse(s.Kill == killSequencer && s.Senders < 2 && !s.hasGateway(), "kill %s with one sender: it is the one that dies", s.Kill)
	refuse(kill && s.Duration < minAfterKill, "kill %s with a duration of %v: it takes %v to see what follows", s.Kill, s.Duration, minAfterKill)
	shortest := cmp.Or(s.engine().minDetect, minDetect)
	refuse(s.Detect != 0 && (s.Detect < shortest || s.Detect > maxDetect),
		"detect %v is not within %v to %v for the engine %s", s.Detect, shortest, maxDetect, s.Engine)
	refuse(s.changesKey() && !s.sealed(), "new-key on with seal off: without a key there is nothing to change")
	refuse(s.changesKey() && s.Duration < minAfterKill, "new-key on with a duration of %v: it takes %v to see what follows", s.Duration, minAfterKill)
	refuse(s.changesKey() && daemon, "new-key on with via %s: the processor is measured, not a daemon", s.Via)
	refuse(kill && daemon, "kill %s with via %s: the processor is measured, not a daemon", s.Kill, s.Via)
	if s.Join != 0 && s.engine().service {
		refuse(s.Join < 0 || s.Join > maxStateMB, "join %d is not within 0 to %d MB", s.Join, maxStateMB)
		refuse(s.Senders >= s.Hosts,
			"join %d with %d senders of %d hosts: the last one has no callers", s.Join, s.Senders, s.Hosts)
		refuse(kill, "join %d with kill %s: choose one", s.Join, s.Kill)
	}
	refuse(s.hitsMember() && s.Senders >= s.Hosts, "senders %d of %d hosts: the member that fails does not send", s.Senders, s.Hosts)
	if s.Pause != 0 {
		timeout := s.failureTimeout()
		refuse(s.Pause < 0 || s.Pause > s.Duration/2, "pause %v is not within 0 to half of the duration, %v", s.Pause, s.Duration)
		refuse(s.Hosts < 3, "pause %v with %d hosts: it takes three, so that a majority runs", s.Pause, s.Hosts)
		refuse(s.Kill != none || s.Join > 0 || s.During != "", "pause %v with kill, join or during: choose one", s.Pause)
		refuse(daemon, "pause %v with via %s: the processor is measured, not a daemon", s.Pause, s.Via)
		refuse(s.Pause >= timeout && !s.engine().service,
			"pause %v with a failure timeout of %v: the host would be excluded, and miss messages; raise --detect", s.Pause, timeout)
	}
}

// failureTimeout returns the timeout in a run with a fault.
func (s *Scenario) failureTimeout() time.Duration {
	return cmp.Or(s.Detect, s.engine().defaultDetect, evs.DefaultFailureTimeout)
}

// recoveryTime returns an upper bound on the time that any engine needs after a fault.
func (s *Scenario) recoveryTime() time.Duration { return 25*time.Second + 4*s.Detect }

// hitsMember reports whether a host other than the sequencer is killed or paused.
func (s *Scenario) hitsMember() bool { return s.Kill == killMember || s.Pause > 0 }

// killed returns the host that is killed, or 0.
func (s *Scenario) killed() int {
	switch s.Kill {
	case killSequencer:
		return 1
	case killMember:
		return s.Hosts
	}
	return 0
}

// paused returns the host that is paused, or 0.
func (s *Scenario) paused() int {
	if s.Pause > 0 {
		return s.Hosts
	}
	return 0
}

// changesKey reports whether the hosts change their key in the middle of the measured time.
func (s *Scenario) changesKey() bool { return s.NewKey == "on" }

// event says what happens in the measured time that could interrupt the deliveries, or is "".
func (s *Scenario) event() string {
	switch {
	case s.Kill == killSequencer:
		return "the sequencer is killed"
	case s.Kill == killMember:
		return "a member is killed"
	case s.Pause > 0:
		return "a member pauses"
	case s.breaksLink():
		return "link 1 fails"
	case s.changesKey():
		return "the key is changed"
	case s.Join > 0:
		return "a host joins"
	case s.During == duringBackup:
		return "a backup begins"
	case s.During == duringVersion:
		return "the last replica is upgraded"
	}
	return ""
}

func (s *Scenario) disturbed() bool { return s.event() != "" }

// faultFlags are the flags that cause an event.
var faultFlags = []string{"kill", "pause", "new-key", "join", "during"}

// measuresGap reports whether the longest time without a delivery is a figure of the run. A variant without a fault
// needs it for the comparison with those that have one.
func (s *Scenario) measuresGap() bool {
	return s.disturbed() || s.hasGateway() || s.varies(faultFlags...)
}

// forgeryTarget is who gets the forged datagrams.
type forgeryTarget uint8

const (
	noForgeries forgeryTarget = iota // no forged datagrams are sent
	toMember                         // forged datagrams are sent to the first member of the cluster
	toStranger                       // forged datagrams are sent to a host outside the cluster, for comparison
)

// strangers returns the number of hosts outside the cluster: one for a gateway, and two in a run with forgeries.
func (s *Scenario) strangers() int {
	if s.hasGateway() {
		return 1
	}
	if forgeries.of(s.Forged) == noForgeries {
		return 0
	}
	return 2
}
