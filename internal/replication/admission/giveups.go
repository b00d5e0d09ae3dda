package admission

// memory is for how many timeouts after the last give-up an overload is assumed to last.
const memory = 8

// giveUps tells a lasting overload from a pause, and from a service that is now and then too slow for its callers.
// It is an overload if give-ups continue during a quarter of the callers' timeout, without any answer within that timeout.
type giveUps struct {
	patience int64 // how long the most patient of the last callers who gave up had waited
	last     int64 // time at which such a caller last gave up
	failing  bool  // whether every answer since the last give-up has taken about as long as patience, or longer
	since    int64 // time at which failing was set
	until    int64 // time up to which the give-ups count as persistent
}

func (g *giveUps) persist(now int64) bool { return now < g.until }

// note notes a caller who has given up after some time. Less patient callers do not count while more patient ones
// keep giving up, but a single patient one hides them only briefly.
func (g *giveUps) note(now, waited int64) {
	if waited < g.patience*7/8 && now-g.last < max(waited, 100*ms) {
		return
	}
	if waited > 2*g.patience { // What happened to far less patient callers says nothing about these.
		*g = giveUps{}
	}
	g.patience = waited
	g.last = now
	if !g.failing {
		g.failing = true
		g.since = now
	}
	if g.persist(now) || now-g.since >= waited/4 {
		g.until = now + memory*waited
	}
}

func (g *giveUps) noteAnswer(waited int64) {
	if waited < g.patience*7/8 {
		g.failing = false
	}
}
