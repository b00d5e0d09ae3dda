package fabric

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

// Card describes a network interface. What the system does not tell is zero.
type Card struct {
	Interface  string  `json:"interface,omitempty"`
	MTU        int     `json:"mtu,omitempty"`
	Speed      float64 `json:"speed,omitempty"` // bits/s that card and port have agreed on
	HalfDuplex bool    `json:"half_duplex,omitempty"`
	NoLink     bool    `json:"no_link,omitempty"`
	// Counters are the error counters that are not 0, as "eth0/rx_crc_errors". They include the
	// cards below a bond or VLAN.
	Counters map[string]uint64 `json:"counters,omitempty"`
}

// Names of counters that are judged.
const (
	crcErrors    = "rx_crc_errors"
	frameErrors  = "rx_frame_errors"
	carrierFlaps = "carrier_down_count"
)

func readCard(device string) Card {
	c := Card{
		Interface: device, MTU: int(number(device, "mtu")), HalfDuplex: attribute(device, "duplex") == "half",
		NoLink: attribute(device, "carrier") == "0", Counters: map[string]uint64{},
	}
	if mbit := number(device, "speed"); mbit < 1<<31 { // some drivers show "unknown" as an unsigned -1
		c.Speed = 1e6 * float64(mbit)
	}
	for _, d := range stack(device) {
		all := driverErrors(d)
		for _, name := range []string{crcErrors, frameErrors, "rx_length_errors", "rx_errors", "tx_errors", "tx_carrier_errors"} {
			all[name] = number(d, "statistics", name)
		}
		all[carrierFlaps] = number(d, carrierFlaps)
		for name, n := range all {
			if n > 0 {
				c.Counters[d+"/"+name] = n
			}
		}
	}
	return c
}

// readCounters reads the counters outside of the sockets. A slow host drops packets in its card, and
// between the card and the socket (softnet_stat).
func readCounters(device string) counters {
	c := counters{
		Dropped: number(device, "statistics", "rx_missed_errors"), Unsent: queueDrops(device),
		In: number(device, "statistics", "rx_bytes"), Out: number(device, "statistics", "tx_bytes"),
	}
	text, _ := os.ReadFile("/proc/net/softnet_stat") // "" where there is none
	for line := range strings.Lines(string(text)) {
		if fields := strings.Fields(line); len(fields) > 1 {
			n, _ := strconv.ParseUint(fields[1], 16, 64)
			c.Dropped += n
		}
	}
	return c
}

// interfaces is where Linux describes them. A test changes it.
var interfaces = "/sys/class/net"

func attribute(path ...string) string {
	text, _ := os.ReadFile(filepath.Join(interfaces, filepath.Join(path...)))
	return strings.TrimSpace(string(text))
}

func number(path ...string) uint64 {
	n, _ := strconv.ParseUint(attribute(path...), 10, 64)
	return n
}
