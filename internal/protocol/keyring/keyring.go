// Package keyring decides which cluster keys a processor accepts, and with which one it seals.
//
// A processor accepts the keys in its key file, and seals with the one that most hosts have. A key that has left the file
// stays valid until no member seals with it. For example, the files of three hosts change from A to B, one after the other:
//
//	file of host     valid keys at host, with the one that seals first
//	1   2   3        1    2    3
//	B   A   A        AB   A    A
//	B   B   A        AB   AB   A
//	B   B   B        BA   BA   BA    and a moment later only B
//
// A host cannot tell an old key from the next one, so nothing is remembered of earlier keys. Therefore all hosts meet if
// their files are equal, whatever happened before. The steps need no agreement, because Beacons tell each host's keys.
package keyring

import (
	"fmt"
	"io"
	"slices"

	"stampede/internal/protocol/seal"
)

// A Source says where a processor's keys come from.
type Source uint8

const (
	// File is a key file. While the members are no majority of the hosts, they keep a key that has left it, because
	// the absent hosts may have no other one.
	File Source = iota
	// Secret is a secret such as Corosync's authkey. Only the members count, because Corosync refuses an old key at once, and
	// its operators rely on that to retire a host.
	Secret
)

// A Ring has the keys of one processor.
type Ring struct {
	sealer *seal.Sealer // has the valid keys
	source Source

	configured []seal.ID  // keys of the source, which no command can drop
	wanted     []seal.Key // keys that are to be valid: the configured ones, and then those from Add
	wantedIDs  []seal.ID  // their IDs, which are costly to derive
	chosen     seal.ID    // key of the last command, until it is outvoted or a new key is wanted; otherwise 0
}

// New returns a ring that seals with the first of the keys. The other arguments are those of seal.New.
func New(cluster uint64, random io.Reader, source Source, keys []seal.Key) (*Ring, error) {
	sealer, err := seal.New(cluster, random, keys...)
	if err != nil {
		return nil, err
	}
	r := &Ring{sealer: sealer, source: source}
	r.Configure(keys)
	return r, nil
}

// Sealer returns what seals and opens datagrams with the valid keys. Only the ring may change its keys.
func (r *Ring) Sealer() *seal.Sealer { return r.sealer }

// Detach prepares the ring of a closed processor for another one. It gets a new Sealer with the same keys.
func (r *Ring) Detach() { r.sealer = r.sealer.Successor() }

// Valid returns the keys that the processor accepts. It seals with the first one.
func (r *Ring) Valid() []seal.ID { return r.sealer.Keys() }

// IsConfigured reports whether the source has a key.
func (r *Ring) IsConfigured(id seal.ID) bool { return slices.Contains(r.configured, id) }

// IsSettled reports whether the only wanted key is the only valid one, so that Step has nothing to do.
func (r *Ring) IsSettled() bool { return len(r.wanted) == 1 && slices.Equal(r.Valid(), r.wantedIDs) }

// Configure takes the keys of the source. If they have changed, they also replace the keys from Add.
func (r *Ring) Configure(keys []seal.Key) {
	if ids := IDs(keys); !slices.Equal(ids, r.configured) {
		r.configured = ids
		r.want(slices.Clone(keys))
	}
}

// Add makes keys valid from the next Step on, until the source changes or a command drops them.
func (r *Ring) Add(keys []seal.Key) error {
	all := slices.Concat(r.Valid(), r.wantedIDs, IDs(keys))
	slices.Sort(all)
	if len(slices.Compact(all)) > seal.MaxKeys {
		return fmt.Errorf("with %v there would be more than %d valid keys: drop one first", IDs(keys), seal.MaxKeys)
	}
	wanted := slices.Clone(r.wanted)
	for _, k := range keys {
		if !slices.Contains(wanted, k) {
			wanted = append(wanted, k)
		}
	}
	r.want(wanted)
	return nil
}

// Command notes that an operator has told all members to seal with the key use, and to forget the key drop, which may be 0.
// The key use must be wanted, and a key that the source has is not dropped.
func (r *Ring) Command(use, drop seal.ID) {
	if i := slices.Index(r.wantedIDs, drop); i >= 0 && !r.IsConfigured(drop) {
		r.want(slices.Concat(r.wanted[:i], r.wanted[i+1:]))
	}
	r.chosen = use
}

// want replaces the wanted keys. It overwrites the former ones, so that no copy of a dropped key remains.
func (r *Ring) want(keys []seal.Key) {
	ids := IDs(keys)
	if slices.ContainsFunc(ids, func(id seal.ID) bool { return !r.wants(id) }) {
		r.chosen = 0
	}
	clear(r.wanted)
	r.wanted = keys
	r.wantedIDs = ids
}

func (r *Ring) wants(id seal.ID) bool { return slices.Contains(r.wantedIDs, id) }

// Next returns the key that is to replace the one in use, because that has left the source. Otherwise it returns 0.
func (r *Ring) Next() seal.ID {
	if r.wants(r.Valid()[0]) {
		return 0
	}
	return r.wantedIDs[len(r.wantedIDs)-1]
}

// Unfinished tells an operator what remains to be done until the source has one key, and only that is valid. It returns ""
// if nothing does.
func (r *Ring) Unfinished() string {
	switch valid := r.Valid(); {
	case r.source == Secret && len(valid) > 1:
		return fmt.Sprintf("the old key admits hosts until all members have key %v: replace the authkey on each host, and reload", r.configured[0])
	case !r.IsConfigured(valid[0]):
		return fmt.Sprintf("key %v is in use and admits hosts, but is not in the key file, so a restart can cut this host off: "+
			"give all hosts the same file", valid[0])
	case len(valid) == 1:
		return ""
	case r.IsConfigured(valid[1]):
		return fmt.Sprintf("key %v admits hosts, too: to finish the change, leave only one key in the key file of each host", valid[1])
	default:
		return fmt.Sprintf("key %v admits hosts, too, although it is not in the key file: "+
			"give all hosts the same file, and if this lasts, run stampede keys drop %[1]v", valid[1])
	}
}

// IDs returns the IDs of some keys.
func IDs(keys []seal.Key) (ids []seal.ID) {
	for i := range keys {
		ids = append(ids, keys[i].ID())
	}
	return ids
}
