package daemon

import (
	"errors"
	"time"
)

// A daemon whose processor is stalled (evs.Processor.Stalled) tells nobody who is a member or whether there is a
// quorum: the other hosts may have gone on without it, and programs such as sbd take an answer as a sign of life.

var errStalled = errors.New("the members are unknown: this processor has stood still for longer than the failure timeout")

// stallTimeout is how long a query waits for the end of a stall. Most stalls are short ones of a busy host.
const stallTimeout = 2 * time.Second

// awaitMembers waits while the processor is stalled. It returns false if giveUp reports true first, or the server ends.
func (s *Server) awaitMembers(giveUp func() bool) (known bool) {
	for s.p.Stalled() {
		if giveUp() || s.ctx.Err() != nil {
			return false
		}
		time.Sleep(10 * time.Millisecond)
	}
	return true
}

// knowsMembers is awaitMembers for at most stallTimeout.
func (s *Server) knowsMembers() bool {
	began := time.Now()
	return s.awaitMembers(func() bool { return time.Since(began) > stallTimeout })
}
