package corosync

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"stampede/internal/corosync/abi"
	"stampede/internal/corosync/cmap"
)

// The map of statistics has the state of each link to each node, under the names of knet. corosync-notifyd tracks
// the keys that end in "connected". The processor has no events for links, so the service polls it.

// statsInterval is the time between two updates of the map while a program has opened it.
const statsInterval = 250 * time.Millisecond

// watchStats keeps the map of statistics current until c is closed, or the service ends.
func (c *Conn) watchStats() {
	s := c.s
	for open := true; open; s.Do(func() { _, open = s.conns[c] }) {
		select {
		case <-time.After(statsInterval):
			s.updateStats()
		case <-s.ctx.Done():
			return
		}
	}
}

// updateStats writes the present state of the links into the map.
func (s *Service) updateStats() {
	s.updating.Lock()
	defer s.updating.Unlock()
	var nodes []Node
	s.Do(func() { nodes = s.settings.Nodes })
	next, states := map[string]cmap.Value{}, s.p.Stats().Links
	for _, n := range nodes {
		links, _ := s.linksTo(n.ID, states)
		for number, l := range links {
			if l.own.IsValid() {
				prefix := fmt.Sprintf("stats.knet.node%d.link%d.", n.ID, number)
				next[prefix+"enabled"], next[prefix+"connected"] = cmap.Uint8(1), cmap.Uint8(uint8(abi.Bool(l.connected)))
				next[prefix+"mtu"] = cmap.Uint32(l.mtu)
			}
		}
	}
	s.Do(func() {
		replaceKeys(&s.stats, s.linkKeys, next)
		s.linkKeys = next
	})
}

// replaceKeys sets the keys of next in m, and deletes those that only before has.
func replaceKeys(m *cmap.Map, before, next map[string]cmap.Value) {
	for _, key := range slices.Sorted(maps.Keys(before)) {
		if _, stays := next[key]; !stays {
			m.Delete(key)
		}
	}
	for _, key := range slices.Sorted(maps.Keys(next)) {
		m.Set(key, next[key])
	}
}
