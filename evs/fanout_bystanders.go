package evs

import (
	"context"
	"slices"

	"stampede/internal/evshook"
	"stampede/wire"
)

func init() {
	evshook.BystandersAt = func(processor any, group string) []uint32 {
		return processor.(*Processor).fanout.bystanders(group)
	}
	evshook.Bystanders = func(ctx context.Context, handle any, group string) []uint32 {
		switch h := handle.(*Handle).backend.(type) {
		case *local:
			return h.fanout.bystanders(group)
		case *dialed:
			return h.bystanders(ctx, group)
		}
		return nil
	}
}

// bystanders returns the members of the configuration at which no program has joined the group with a name.
func (f *fanout) bystanders(name string) (ids []uint32) {
	group, err := ParseGroup(name)
	f.mu.Lock()
	defer f.mu.Unlock()
	if err != nil || f.current == nil {
		return nil
	}
	joined := groupMembers(f.table.Members(wire.Group(group)))
	for _, m := range f.current.Members {
		if !slices.ContainsFunc(joined, func(j GroupMember) bool { return j.Processor.ID == m.ID }) {
			ids = append(ids, uint32(m.ID))
		}
	}
	return ids
}
