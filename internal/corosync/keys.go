package corosync

import (
	"maps"
	"slices"
	"strings"

	"stampede/internal/corosync/abi"
	"stampede/internal/corosync/cmap"
	"stampede/internal/ipc"
)

const (
	maxMapBytes = 8 << 20 // size in bytes beyond which programs cannot grow the key-value map (cmap)
	maxTracks   = 1024    // limit on the subscriptions to key changes that one connection can have
)

// readOnly has the prefixes of the keys that programs cannot change. A change would have no effect on the daemon, and would
// mislead the other programs.
var readOnly = []string{"config.", "internal_configuration.", "nodelist.", "quorum.", "runtime.", "system.", "totem.", "uidgid.config."}

// CancelWaitKey ends the wait for all hosts if a program sets it to 1, as pcs quorum unblock does.
const CancelWaitKey = "quorum.cancel_wait_for_all"

// The kinds of changes, and the flag of a track for a prefix, as in cmap.h.
const (
	trackDelete = 1 << iota
	trackModify
	trackAdd
	trackPrefix
)

// track is a program's subscription to changes of keys.
type track struct {
	key   string // key, or prefix of keys, whose changes the program has subscribed to; empty = all keys
	flags uint32
}

func (t track) matches(key string, change uint32) bool {
	return t.flags&change != 0 && (key == t.key || (t.key == "" || t.flags&trackPrefix != 0) && strings.HasPrefix(key, t.key))
}

// callCmap executes a call of libcmap. s.mu is held.
func (c *Conn) callCmap(call abi.Record) abi.Record {
	keys, text := &c.s.keys, string(call.Data)
	if c.Library == abi.LibraryCmapStats {
		keys = &c.s.stats
	}
	switch call.Code {
	case abi.CallCmapGet:
		value, exists := keys.Get(text)
		if !exists {
			return abi.Answer(abi.ErrNotExist)
		}
		return abi.Record{Code: abi.OK, Words: []uint32{uint32(value.Type)}, Data: []byte(value.Bytes)}
	case abi.CallCmapSet, abi.CallCmapDelete, abi.CallCmapAdd:
		return abi.Answer(c.change(call))
	case abi.CallCmapNext:
		n := min(call.Word(0), uint32(len(text)))
		key, ok := keys.Next(text[:n], text[n:])
		if !ok {
			return abi.Answer(abi.ErrNoSections)
		}
		value, _ := keys.Get(key)
		return abi.Record{Code: abi.OK, Words: []uint32{uint32(value.Type), uint32(len(value.Bytes))}, Data: []byte(key)}
	case abi.CallCmapTrack:
		return abi.Answer(c.addTrack(call.Word(0), track{text, call.Word(1)}))
	case abi.CallCmapUntrack:
		if _, ok := c.tracks[call.Word(0)]; !ok {
			return abi.Answer(abi.ErrBadHandle)
		}
		delete(c.tracks, call.Word(0))
		return abi.Answer(abi.OK)
	}
	return abi.Answer(abi.ErrNotSupported)
}

// change executes a call that sets, deletes, increments or decrements a key. s.mu is held.
func (c *Conn) change(call abi.Record) (result uint32) {
	s, name := c.s, call.Data
	if call.Code == abi.CallCmapSet {
		name = name[:min(call.Word(1), uint32(len(name)))]
	}
	key := string(name)
	before, exists := s.keys.Get(key)
	after, valid := cmap.Value{}, true
	switch call.Code {
	case abi.CallCmapSet:
		after, valid = cmap.ParseValue(cmap.Type(call.Word(0)), call.Data[len(key):])
	case abi.CallCmapAdd:
		after, valid = before.Add(int64(int32(call.Word(0))))
	}
	growth := cmap.EntryBytes(key, after) - cmap.EntryBytes(key, before)
	affectsQuorum := key == CancelWaitKey && s.quorum != nil
	switch {
	case c.Library == abi.LibraryCmapStats:
		return abi.ErrNotSupported
	case !affectsQuorum && slices.ContainsFunc(readOnly, func(prefix string) bool { return strings.HasPrefix(key, prefix) }):
		return abi.ErrAccess
	case !exists && call.Code != abi.CallCmapSet:
		return abi.ErrNotExist
	case !valid:
		return abi.ErrInvalidParam
	case !exists && !cmap.IsKey(key):
		return abi.ErrNameTooLong
	case growth > 0 && s.keys.Bytes()+growth > maxMapBytes:
		return abi.ErrNoMemory
	case affectsQuorum && len(s.unsent) >= maxUnsent:
		return abi.ErrTryAgain
	}
	s.keys.Set(key, after)
	if affectsQuorum && after.Uint() != 0 {
		s.quorum.CancelWait()
	}
	return abi.OK
}

func (c *Conn) addTrack(number uint32, t track) (result uint32) {
	switch {
	case t.flags >= trackPrefix<<1 || len(t.key) > cmap.MaxKeyBytes:
		return abi.ErrInvalidParam
	case len(c.tracks) >= maxTracks:
		return abi.ErrNoMemory
	case c.tracks == nil:
		c.tracks = map[uint32]track{}
	}
	c.tracks[number] = t
	return abi.OK
}

// notifyTrackers tells the programs that track a key in the map of a library of its change. s.mu is held.
func (s *Service) notifyTrackers(library abi.Library, key string, before, after cmap.Value) {
	change := uint32(trackModify)
	if before.Type == 0 {
		change = trackAdd
	} else if after.Type == 0 {
		change = trackDelete
	}
	var data []byte
	for _, v := range []cmap.Value{after, before} {
		data = append(data, v.Bytes...)
		data = append(data, make([]byte, ipc.Padded(len(data))-len(data))...)
	}
	data = append(append(data, key...), 0)
	for c := range s.conns {
		if c.Library != library || len(c.tracks) == 0 {
			continue
		}
		for _, number := range slices.Sorted(maps.Keys(c.tracks)) {
			if c.tracks[number].matches(key, change) {
				words := []uint32{number, change, uint32(after.Type), uint32(len(after.Bytes)), uint32(before.Type), uint32(len(before.Bytes))}
				c.Notify(abi.Record{Code: abi.EventCmapChange, Words: words, Data: data})
			}
		}
	}
}
