package config

import (
	"fmt"
	"os/user"
	"strconv"
	"strings"

	"stampede/internal/corosync/cmap"
)

// readKeys fills Keys. Sections of which there are several get their position, number or name into the key.
func (r *reader) readKeys() {
	r.Keys = map[string]cmap.Value{"runtime.votequorum.this_node_id": cmap.Uint32(r.Self.ID)}
	nodes := 0
	r.root.walk(func(s *section) {
		prefix := s.key
		switch s.key {
		case "nodelist.node":
			prefix = fmt.Sprintf("%s.%d", s.key, nodes)
			r.Keys[prefix+".nodeid"] = cmap.Uint32(r.Nodes[nodes].ID)
			if &r.Nodes[nodes] == r.Self {
				r.Keys["nodelist.local_node_pos"] = cmap.Uint32(uint32(nodes))
			}
			nodes++
		case "totem.interface":
			prefix = fmt.Sprintf("%s.%d", s.key, linkNumber(s))
		case "logging.logger_subsys":
			prefix += "." + s.get(s.key+".subsys").text
		}
		for _, e := range s.entries {
			switch key := prefix + strings.TrimPrefix(e.key, s.key); {
			case e.key == "uidgid.uid" || e.key == "uidgid.gid":
				r.Keys[fmt.Sprintf("uidgid.config.%s.%d", e.name(), r.account(e))] = cmap.Uint8(1)
			case !cmap.IsKey(key):
				r.fail(e, "%.40q cannot be the name of a key in cmap", key)
			case e.key != "totem.key": // all who may connect can read cmap
				r.Keys[key] = e.value
			}
		}
	})
}

// account returns the number of the user or group in an entry of a section uidgid.
func (r *reader) account(e *entry) uint64 {
	e.used = true
	id := e.text
	if e.name() == "uid" {
		if u, err := user.Lookup(id); err == nil {
			id = u.Uid
		}
	} else if g, err := user.LookupGroup(id); err == nil {
		id = g.Gid
	}
	n, err := strconv.ParseUint(id, 10, 32)
	if err != nil {
		r.fail(e, "this host has no account %.40q: add it, or remove the line", e.text)
	}
	return n
}
