package sock

import (
	"encoding/binary"
	"fmt"
	"net/netip"
	"os"
	"strings"
)

// othersInGroup reports whether several sockets of this host have joined the group on
// an interface (/proc/net/igmp).
func othersInGroup(device string, group netip.Addr) bool {
	list, err := os.ReadFile("/proc/thread-self/net/igmp")
	if err != nil {
		return true // to be on the safe side
	}
	a := group.As4()
	number := fmt.Sprintf("%08X", binary.NativeEndian.Uint32(a[:]))
	here := false
	for line := range strings.Lines(string(list)) {
		words := strings.Fields(line)
		switch {
		case len(words) > 1 && line[0] != '\t': // "2  eth0 : 3 V3"
			here = strings.TrimSuffix(words[1], ":") == device
		case here && len(words) > 1 && words[0] == number:
			return words[1] != "1"
		}
	}
	return false
}
