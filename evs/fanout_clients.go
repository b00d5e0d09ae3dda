package evs

import (
	"slices"

	"stampede/internal/evshook"
)

// These hooks serve admin sockets. The last two let a stopping replica wait for a client of its program's socket.
func init() {
	evshook.ReserveRouter = func(processor, router any) (release func(), err error) {
		return processor.(*Processor).fanout.reserveRouter(router.(Router))
	}
	evshook.HasClientIn = func(handle any, group [32]byte) bool {
		h, embedded := handle.(*Handle).backend.(*local)
		return embedded && slices.ContainsFunc(h.fanout.list(), func(other *local) bool {
			return other.outlet != nil && slices.Contains(other.filter.Load().list, Group(group))
		})
	}
	evshook.OthersIn = func(handle any, group [32]byte) (ids []uint32) {
		h, embedded := handle.(*Handle).backend.(*local)
		if !embedded {
			return nil
		}
		for _, m := range h.fanout.groupMembers(group) {
			if m.Processor != handle.(*Handle).Self() {
				ids = append(ids, uint32(m.Processor.ID))
			}
		}
		return ids
	}
}
