package netif

import (
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
)

// Tree is a directory like /sys/class/net, with a directory for each interface.
type Tree struct {
	fs.FS
	bridges *sync.Map // the cachedUplinks of each bridge, by name; nil = no cache
}

// cachedUplinks is the result of lower for a bridge. It is valid for a time in proportion to the bridge's ports,
// so that periodic callers do no more work on a host with many guests.
type cachedUplinks struct {
	names   []string
	expires time.Time
}

// System is the interfaces of this process's network namespace. It is empty except on Linux.
var System = Tree{os.DirFS("/sys/class/net"), new(sync.Map)}

// Text returns an attribute of an interface, or "" if it has none.
func (t Tree) Text(device, attribute string) string {
	text, _ := fs.ReadFile(t, path.Join(device, attribute))
	return strings.TrimSpace(string(text))
}

// Number returns a numeric attribute of an interface, or 0 if it has none or it is negative.
func (t Tree) Number(device, attribute string) uint64 {
	n, _ := strconv.ParseUint(t.Text(device, attribute), 10, 64)
	return n
}

func (t Tree) has(device, attribute string) bool {
	_, err := fs.Stat(t, path.Join(device, attribute))
	return err == nil
}

var (
	// representor matches the port name of an interface that stands for a guest's part of a card (SR-IOV).
	representor = regexp.MustCompile(`^(c\d+)?pf\d+(vf|sf)\d+$`)
	// cardName matches the names that a container's own interfaces have.
	cardName = regexp.MustCompile(`^(eth\d|en[opsx])`)
)

// Physical reports whether an interface is a port of a network card.
func (t Tree) Physical(device string) bool {
	return t.has(device, "device") && !representor.MatchString(t.Text(device, "phys_port_name"))
}

// lower returns the interfaces directly below one, through which it reaches other hosts. The ports by
// which guests are attached to a bridge are left out: they come and go, and say nothing of the network.
func (t Tree) lower(device string) (names []string) {
	if t.bridges != nil {
		if c, ok := t.bridges.Load(device); ok && time.Now().Before(c.(cachedUplinks).expires) {
			return c.(cachedUplinks).names
		}
	}
	entries, _ := fs.ReadDir(t, device)
	for _, e := range entries {
		if name, ok := strings.CutPrefix(e.Name(), "lower_"); ok {
			names = append(names, name)
		}
	}
	if !t.has(device, "bridge") {
		return names
	}
	uplinks := t.uplinks(names)
	if t.bridges != nil {
		t.bridges.Store(device, cachedUplinks{uplinks, time.Now().Add(time.Duration(len(names)) * time.Second / 2)})
	}
	return uplinks
}

// uplinks returns those ports of a bridge that lead to other hosts.
func (t Tree) uplinks(names []string) []string {
	// A bridge inside a container has no physical port, so only the name identifies its uplink.
	for _, isUplink := range []func(string) bool{t.Physical, cardName.MatchString} {
		uplinks := slices.DeleteFunc(slices.Clone(names), func(name string) bool { return !slices.ContainsFunc(t.Ports(name), isUplink) })
		if len(uplinks) > 0 {
			return uplinks
		}
	}
	return nil
}

// Stack returns an interface and all those below it that lead to other hosts, such as the cards of a
// bond, or the card of a VLAN or a bridge.
func (t Tree) Stack(device string) []string {
	names := []string{device}
	for _, name := range t.lower(device) {
		names = appendNew(names, t.Stack(name))
	}
	return names
}

// Ports returns the lowest interfaces through which an interface reaches other hosts: the physical
// ports below a bond, VLAN or bridge, or else the interface itself. A bridge with only guests has none.
func (t Tree) Ports(device string) (names []string) {
	lower := t.lower(device)
	if t.Physical(device) || len(lower) == 0 && !t.has(device, "bridge") {
		return []string{device}
	}
	for _, name := range lower {
		names = appendNew(names, t.Ports(name))
	}
	return names
}

func appendNew(names, more []string) []string {
	for _, name := range more {
		if !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return names
}

// Mbps returns the speed at which an interface reaches other hosts, or 0 if it is unknown. The kernel's
// figure for a bridge, and for a VLAN on one, includes the ports of guests, so it is not used.
func (t Tree) Mbps(device string) (fastest uint64) {
	lower := t.lower(device)
	if !t.has(device, "bridge") && (len(lower) != 1 || t.Physical(device)) { // a port, or a bond with the sum of its ports
		if n := t.Number(device, "speed"); n < 1<<31 && t.Text(device, "carrier") != "0" { // some drivers show "unknown" as an unsigned -1
			return n
		}
		return 0
	}
	for _, name := range lower {
		fastest = max(fastest, t.Mbps(name))
	}
	return fastest
}
