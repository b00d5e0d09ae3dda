package evs

import (
	"context"
	"errors"
	"slices"
	"time"

	"stampede/internal/protocol/quorum"
)

// Quorum says whether a configuration has enough votes to act for the whole cluster. Each processor in
// Config.Expect has one vote, and more than half of them are needed. So two quorate configurations have a
// member in common, if all processors expect the same IDs. If they expect only a Count, no more processors
// than that may run. A daemon with a corosync.conf counts the votes as that file says.
type Quorum struct {
	// Config is the configuration that was counted.
	Config  ConfigID `json:"config"`
	Quorate bool     `json:"quorate"`
	// Votes are those that are present.
	Votes  int `json:"votes"`
	Needed int `json:"needed"`
}

// Quorum counts the votes of the present configuration. Before the first one, and while the processor is
// Stalled, it returns the zero value. It returns an error if no processors are expected.
func (p *Processor) Quorum() (Quorum, error) {
	p.stats.mu.Lock()
	expect := p.stats.expect
	p.stats.mu.Unlock()
	if expect.Count == 0 {
		return Quorum{}, errors.New("evs: a quorum needs to know the processors of the cluster: set expect (Config.Expect in Go)")
	}
	if p.Stalled() {
		return Quorum{}, nil
	}
	c := p.Configuration()
	if c.Members == nil {
		return Quorum{}, nil
	}
	q := Quorum{Config: c.ID}
	for _, m := range c.Members {
		if len(expect.IDs) == 0 || slices.Contains(expect.IDs, m.ID) {
			q.Votes++
		}
	}
	q.Needed = int(quorum.Majority(uint32(max(expect.Count, q.Votes))))
	q.Quorate = q.Votes >= q.Needed
	return q, nil
}

// Quorum returns the quorum of the processor's present configuration, and waits until that is known. Call
// it after each Regular event. If the result has another Config than the event, a further Regular event
// is on its way. Quorum also waits while the processor is stalled (Processor.Stalled); in a function that
// Serve runs, it then returns ErrServing.
//
// SetExpected, a reload of the daemon and a quorum device can change the result without an event. If these
// are in use, call Quorum before each action, too.
func (h *Handle) Quorum(ctx context.Context) (Quorum, error) {
	for pause := time.Millisecond; ; pause = min(2*pause, 100*time.Millisecond) {
		if q, err := h.backend.quorum(ctx); err != nil || q.Config != (ConfigID{}) {
			return q, err
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return Quorum{}, ctx.Err()
		}
	}
}

func (l *local) quorum(context.Context) (Quorum, error) {
	if l.closed.Load() {
		return Quorum{}, l.gone()
	}
	if l.p.Stalled() && l.p.onLoop() {
		return Quorum{}, ErrServing
	}
	select {
	case <-l.p.done:
		return Quorum{}, l.p.gone()
	default:
		return l.p.Quorum()
	}
}
