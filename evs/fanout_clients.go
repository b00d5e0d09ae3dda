package evs

import (
	"slices"

	"stampede/internal/evshook"
)

func init() {
	evshook.ReserveRouter = func(processor, router any) (release func(), err error) {
		return processor.(*Processor).fanout.reserveRouter(router.(Router))
	}
}

// HasClientIn reports whether the handle belongs to an embedded processor at whose admin socket a client has joined a group.
func (x handleInternals) HasClientIn(group Group) bool {
	h, embedded := x.h.backend.(*local)
	return embedded && slices.ContainsFunc(h.fanout.list(), func(other *local) bool {
		return other.outlet != nil && slices.Contains(other.filter.Load().list, group)
	})
}

// OtherReplicas returns the other processors that have a replica in all, the group of all replicas of a service. It
// returns nil unless the handle belongs to an embedded processor.
func (x handleInternals) OtherReplicas(all Group) []ProcessorID {
	h, embedded := x.h.backend.(*local)
	if !embedded {
		return nil
	}
	return h.fanout.otherReplicas(all)
}
