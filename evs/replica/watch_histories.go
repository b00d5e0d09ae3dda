package replica

import (
	"fmt"
	"log/slog"

	"stampede/internal/replication"
)

// historyLog logs the other histories whenever they, their hosts or their voters change, and logs when they are gone.
type historyLog struct {
	logged string // the histories without their numbers of entries, which change all the time
}

// note is called once a second.
func (l *historyLog) note(log *slog.Logger, own *Status, others []replication.History) {
	var what string
	for _, h := range others {
		what += fmt.Sprint(h.Lineage, h.Hosts, h.Voters)
	}
	if what == l.logged {
		return
	}
	l.logged = what
	if what == "" {
		log.Info("no other history of the service is heard any more")
	}
	for _, h := range others {
		log.Warn("possible split brain: there is another history with the name of this service; "+
			"stop the replicas of the one that is not meant, and keep their directories; if these are two services, give them different names; "+
			"see docs/operating-services.md",
			"other", h.String(), "own_history", own.History, "own_voters", own.Voters, "own_entries", own.Last)
	}
}
