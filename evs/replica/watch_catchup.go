package replica

import (
	"log/slog"

	"stampede/internal/replication"
)

// catchUpLog logs why a replica that is behind does not gain on the others, and logs when it has caught up after all.
type catchUpLog struct {
	behind   bool
	lag      uint64 // fewest entries by which the machine was behind since the last snapshot has arrived, or the last warning
	received int64  // most bytes that have arrived of any snapshot; beginning with another snapshot is no gain
	seconds  int    // since the last gain or warning
	logged   string
}

// gainSeconds is for how long a replica may fail to gain before it logs why.
const gainSeconds = 10

// note is called once a second. applied is the index of the last entry that the machine has applied.
func (l *catchUpLog) note(log *slog.Logger, s *replication.Status, applied uint64) {
	if s.Epoch == 0 { // nothing is known of the others' log
		return
	}
	if !s.CatchingUp {
		if l.logged != "" {
			log.Info("the replica has caught up")
		}
		*l = catchUpLog{}
		return
	}
	lag := s.Ordered - min(applied, s.Ordered)
	if !l.behind || lag < l.lag || s.ReceivedBytes > l.received {
		l.behind = true
		l.lag = lag
		l.received = max(l.received, s.ReceivedBytes)
		l.seconds = 0
		return
	}
	l.seconds++
	if l.seconds < gainSeconds {
		return
	}
	l.seconds = 0
	l.lag = lag
	if s.Hindrance != l.logged {
		l.logged = s.Hindrance
		log.Warn("the replica is behind, and has not gained on the others for ten seconds", "entries", lag, "why", s.Hindrance)
	}
}
