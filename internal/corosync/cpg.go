package corosync

import (
	"errors"

	"stampede/evs"
	"stampede/internal/corosync/abi"
)

// The values of cpg_iteration_type_t.
const (
	iterateNames = iota + 1
	iterateOneGroup
	iterateAll
)

// initialRingFlag is CPG_MODEL_V1_DELIVER_INITIAL_TOTEM_CONF.
const initialRingFlag = 1

// Groups returns the destination of the program's messages: its CPG group, or none.
func (c *Conn) Groups() []evs.Group {
	c.s.mu.Lock()
	defer c.s.unlock()
	return c.groups[:min(len(c.groups), 1)]
}

// MustWait reports whether the program's messages must wait, because it may know of a ring and not yet whether that is quorate.
// Programs such as pmxcfs rely on that: after a change of their group they exchange messages, and then act on the quorum.
func (c *Conn) MustWait() bool { return c.callbacks.seq.Load() > c.s.decided.Load() }

// Wait waits until MustWait is false. It returns false if the service ends or done is closed before that.
func (c *Conn) Wait(done <-chan struct{}) bool {
	return c.s.awaitDecision(done, func() bool { return !c.MustWait() })
}

func (c *Conn) callCPG(h *evs.Handle, call abi.Record) abi.Record {
	if len(call.Data) > abi.MaxCPGName {
		return abi.Answer(abi.ErrNameTooLong)
	}
	switch call.Code {
	case abi.CallCPGJoin:
		return abi.Answer(c.join(h, call.Data, call.Word(0)&initialRingFlag != 0))
	case abi.CallCPGLeave:
		return abi.Answer(c.leave(h))
	case abi.CallCPGMembers:
		members := c.s.membersOf(call.Data)
		return abi.Answer(abi.OK, appendAddresses(nil, members[:min(len(members), abi.MaxCPGMembers)], 0)...)
	case abi.CallCPGGroups:
		return c.s.listGroups(call.Word(0), call.Data)
	}
	return abi.Answer(abi.ErrNotSupported)
}

func (c *Conn) join(h *evs.Handle, name []byte, initialRing bool) (result uint32) {
	keys := keysOf(name)
	if result := c.claim(keys); result != abi.OK {
		return result
	}
	c.callbacks.beginJoin(membership{key: keys[0], name: string(name), self: h.Self(), handle: h.ID(), initialRing: initialRing})
	err := h.Join(c.s.ctx, keys...)
	if err != nil {
		c.callbacks.cancelJoin()
		c.s.Do(func() { c.groups = nil })
	}
	return resultOf(err)
}

// claim sets c.groups, unless the connection has a group already. A process cannot be in a group twice either, because programs
// identify members by their pids.
func (c *Conn) claim(keys []evs.Group) (result uint32) {
	c.s.mu.Lock()
	defer c.s.unlock()
	if c.groups != nil {
		return abi.ErrExist
	}
	for other := range c.s.conns {
		if other.pid == c.pid && other.groups != nil && other.groups[0] == keys[0] {
			if other.HasEnded() { // it leaves when its last messages are sent
				return abi.ErrTryAgain
			}
			return abi.ErrExist
		}
	}
	c.groups = keys
	return abi.OK
}

// leave clears c.groups only after the leave is queued, so that a new join by the same process is ordered behind it.
func (c *Conn) leave(h *evs.Handle) (result uint32) {
	keys := h.Groups()
	if len(keys) == 0 {
		return abi.ErrNotExist
	}
	err := h.Leave(c.s.ctx, keys...)
	if err == nil {
		c.s.Do(func() { c.groups = nil })
	}
	return resultOf(err)
}

// resultOf returns the result of a call for an error of a handle.
func resultOf(err error) uint32 {
	switch {
	case err == nil:
		return abi.OK
	case errors.Is(err, evs.ErrWouldBlock):
		return abi.ErrTryAgain
	case errors.Is(err, evs.ErrTooManyGroups):
		return abi.ErrNoResources
	}
	return abi.ErrLibrary
}

func (s *Service) membersOf(name []byte) []evs.GroupMember {
	return sortedByPID(s.p.GroupMembers(keysOf(name)[0]))
}

// listGroups answers abi.CallCPGGroups.
func (s *Service) listGroups(kind uint32, name []byte) abi.Record {
	names := [][]byte{name}
	switch kind {
	case iterateOneGroup:
	case iterateNames, iterateAll:
		names = namesIn(s.p.Groups())
	default:
		return abi.Answer(abi.ErrInvalidParam)
	}
	a := abi.Answer(abi.OK)
	for _, name := range names {
		members := []evs.GroupMember{{}} // an entry for the name alone has nodeid and pid 0
		if kind != iterateNames {
			members = s.membersOf(name)
		}
		a.Words = appendAddresses(a.Words, members, uint32(len(name)))
		for range members {
			a.Data = append(a.Data, name...)
		}
	}
	return a
}
