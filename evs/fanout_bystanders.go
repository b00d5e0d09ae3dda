package evs

import (
	"context"
	"fmt"
	"slices"
	"strings"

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

// bystanders returns the members of the configuration at which no program has joined the group with a name, other than
// to listen to a service.
func (f *fanout) bystanders(name string) (ids []uint32) {
	group, err := ParseGroup(name)
	f.mu.Lock()
	defer f.mu.Unlock()
	if err != nil || f.current == nil {
		return nil
	}
	joined := f.participants(group)
	for _, m := range f.current.Members {
		if !slices.Contains(joined, m.ID) {
			ids = append(ids, uint32(m.ID))
		}
	}
	return ids
}

// otherReplicas is handleInternals.OtherReplicas.
func (f *fanout) otherReplicas(all Group) []ProcessorID {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.DeleteFunc(f.participants(all), func(id ProcessorID) bool { return id == f.self.ID })
}

// participants returns the processors of a group's members. It leaves out a member of NAME#all that only listens: a
// replica is also in NAME#ID, with the ID of its processor. The lock is held.
func (f *fanout) participants(group Group) (ids []ProcessorID) {
	service, isService := strings.CutSuffix(strings.TrimRight(string(group[:]), "\x00"), "#all")
	for _, m := range f.table.Members(wire.Group(group)) {
		own, err := ParseGroup(fmt.Sprintf("%s#%d", service, m.Processor.ID))
		isReplica := err == nil && slices.Contains(f.table.Members(wire.Group(own)), m)
		if isReplica || !isService {
			ids = append(ids, ProcessorID(m.Processor.ID))
		}
	}
	return ids
}
