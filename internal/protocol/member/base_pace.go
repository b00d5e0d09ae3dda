package member

// In Gather, each of n processors sends Joins to all, so all together read n² of them in each
// interval. If they share few CPUs, they cannot keep up: they are late, attempts fail, and that
// causes still more datagrams. So in a large cluster each processor measures how late its steps
// are, and makes its join interval longer accordingly. All time limits of a change follow from that
// interval.
//
// While a large configuration runs, its members send fewer heartbeats; see Config.heartbeat.
//
// Invariant: the pace affects times, never what is delivered. Two Joins still fit into the
// FailureTimeout, because in Gather they may be the only sign of life.

// smallCluster is the largest number of processors for which n² datagrams do not matter.
const smallCluster = 8

// pace holds the retransmission interval of the membership protocol, and the measurements that lengthen it.
type pace struct {
	large        bool  // whether the cluster counts as large: more than smallCluster processors are known or expected
	lag          int64 // smoothed delay of this processor's protocol steps behind their deadlines, in ns
	joinInterval int64 // effective Config.JoinInterval in ns, which is longer if a large cluster lags
}

// setPace adapts the pace to a step that is late by so many ns. late is negative if an arrival has
// caused the step before it was due. known counts the processors that were heard of.
func (b *base) setPace(late int64, known int) {
	if late >= 0 {
		b.lag += (min(late, b.cfg.FailureTimeout/2) - b.lag) / 8
	}
	b.large, b.joinInterval = max(known, b.cfg.ExpectCount) > smallCluster, b.cfg.JoinInterval
	if b.large {
		b.joinInterval = max(b.joinInterval, min(4*b.lag, b.cfg.FailureTimeout/2))
	}
}

// joinRepeatInterval returns the time until a Join is repeated by a processor that hears so many others. Repeats only
// repair loss, and must not keep the others from reading the Joins that have news. So the interval grows by a
// millisecond for each processor, up to that of the heartbeats.
func (b *base) joinRepeatInterval(others int) int64 {
	return max(b.joinInterval, min(int64(others)*ms, b.cfg.heartbeat(others+1)))
}

// reviewInterval returns the interval between two checks whose cost grows with the cluster.
func (b *base) reviewInterval() int64 {
	if b.large {
		return max(b.joinInterval/2, 1)
	}
	return max(b.joinInterval/8, 1)
}

// settleLimit returns how long after the start of Gather the sets are formed at
// the latest, even if rows still change.
func (b *base) settleLimit() int64 { return b.cfg.FailureTimeout/2 + 10*b.joinInterval }

// leastPhaseTime returns the phaseTime of a processor whose last attempt did not fail.
func (b *base) leastPhaseTime() int64 { return max(5*b.joinInterval, b.cfg.FailureTimeout/2) }

// attemptBeaconInterval returns the longest silence, in ns, of a processor during an attempt.
func (b *base) attemptBeaconInterval() int64 {
	return min(b.cfg.BeaconInterval, b.cfg.FailureTimeout/3)
}

// multicastTimeout returns how long, in ns, multicast Beacons may be missing. One of them may be
// lost. Late ones are not lost, and copies would make them still later.
func (b *base) multicastTimeout() int64 {
	return b.cfg.BeaconInterval*5/2 + 5*(b.joinInterval-b.cfg.JoinInterval)
}

// unicastTimeout returns how long, in ns, all unicast Challenges may stay unanswered before one is
// multicast.
func (b *base) unicastTimeout() int64 { return 4 * b.joinInterval }

// rarestHeartbeat is the longest interval, in ns, that heartbeat chooses. Members with a short
// FailureTimeout can then still work with those that have a long one.
const rarestHeartbeat = 75 * ms

// heartbeat returns the longest silence in a configuration of so many members. In a large one, four
// heartbeats fit into the FailureTimeout, and every other one can be a Beacon.
func (c *Config) heartbeat(members int) int64 {
	if members <= smallCluster {
		return c.Timers.Heartbeat
	}
	return max(c.Timers.Heartbeat, min(c.FailureTimeout/4, c.BeaconInterval/2, rarestHeartbeat))
}

// tolerance returns how long a member of a configuration of so many may be silent until it gets
// Challenges. It is longer than a heartbeat.
func (c *Config) tolerance(members int) int64 {
	if members <= smallCluster {
		return c.FailureTimeout / 3
	}
	return c.FailureTimeout / 2
}

// watchInterval returns the time between two checks for silent members, and so between their Challenges. A lossy path
// can drop all heartbeats of a failure timeout. More Challenges make up for that, unless many pairs would send them.
func (b *base) watchInterval(members, silent int) int64 {
	// The rate at which the other members together send Challenges. Before a suspicion, each sends 240 among three, and 45 among nine.
	const challengesPerTimeout = 720
	interval := min(b.joinInterval, b.cfg.FailureTimeout/8)
	if silent > 0 {
		interval = min(interval, max(b.cfg.FailureTimeout/challengesPerTimeout*int64((members-1)*silent), ms/2))
	}
	return max(interval, 1)
}

// partingDelay returns how long, in ns, the set rule must omit a healthy member before rows can
// confirm that. By then, a member that has paused for half of the failure timeout has sent its row,
// and has relayed the last rows of processors that have crashed.
func (b *base) partingDelay() int64 { return b.cfg.FailureTimeout/2 + 2*b.joinInterval }
