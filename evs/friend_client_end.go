package evs

// AwaitRouting returns when the router has all events whose receivers were chosen before the call.
func (x processorInternals) AwaitRouting() {
	x.p.fanout.mu.Lock()
	defer x.p.fanout.mu.Unlock()
}

// LastQueued returns the number of the newest message that the processor has accepted from the handle, which must be embedded.
func (x handleInternals) LastQueued() uint64 { return x.h.backend.(*local).sender.LastQueued() }
