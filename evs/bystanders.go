package evs

import (
	"context"
	"encoding/json"
	"slices"

	"stampede/internal/evshook"
	"stampede/internal/ipc"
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

// bystanders asks the daemon. Those of Stampede 0.8.0 and older refuse the query.
func (c *dialed) bystanders(ctx context.Context, name string) (ids []uint32) {
	body, err := c.daemon.Request(ctx, &ipc.Request{Op: ipc.OpQuery, Body: []byte("bystanders " + name)})
	if err != nil || json.Unmarshal(body, &ids) != nil {
		return nil
	}
	return ids
}
