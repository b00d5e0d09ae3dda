package daemon

import "sync/atomic"

// counters count since the server was created. Operators see them in Stats.
type counters struct {
	Connected   atomic.Uint64 // accepted connections
	Ended       atomic.Uint64 // closed connections
	Denied      atomic.Uint64 // refused: the user may not do this
	Busy        atomic.Uint64 // refused: too many clients, or too many of one user
	BadVersion  atomic.Uint64 // refused: no common protocol version
	Malformed   atomic.Uint64 // disconnected: malformed request
	Slow        atomic.Uint64 // disconnected: did not read its events
	Unknown     atomic.Uint64 // requests with an unknown operation
	Refused     atomic.Uint64 // requests answered with an error
	Requests    atomic.Uint64 // requests other than messages
	Messages    atomic.Uint64 // messages accepted from clients
	Bytes       atomic.Uint64 // payload of these messages
	Events      atomic.Uint64 // events delivered to clients
	EventBytes  atomic.Uint64 // length of these events as records
	SharedBytes atomic.Uint64 // part of EventBytes that went through rings
	Behind      atomic.Uint64 // writes that a client's full socket or ring did not accept at once
	Interrupted atomic.Uint64 // incomplete requests of clients that ended
}

func (c *counters) byName() map[string]uint64 {
	m := map[string]uint64{}
	for name, v := range map[string]*atomic.Uint64{
		"connected": &c.Connected, "ended": &c.Ended, "denied": &c.Denied, "busy": &c.Busy, "bad_version": &c.BadVersion,
		"malformed": &c.Malformed, "slow": &c.Slow, "unknown": &c.Unknown, "refused": &c.Refused, "requests": &c.Requests,
		"messages": &c.Messages, "bytes": &c.Bytes, "events": &c.Events, "event_bytes": &c.EventBytes, "shared_bytes": &c.SharedBytes,
		"behind": &c.Behind, "interrupted": &c.Interrupted,
	} {
		m[name] = v.Load()
	}
	return m
}
