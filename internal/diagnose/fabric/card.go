package fabric

import (
	"os"
	"strconv"
	"strings"

	"stampede/internal/kernel/netif"
)

// Card describes a network interface, and the ports through which it reaches other hosts. What the
// system does not tell is zero.
type Card struct {
	Interface  string   `json:"interface,omitempty"`
	Ports      []string `json:"ports,omitempty"`    // names of the cards below a bond, VLAN or bridge, or of the interface itself
	Physical   bool     `json:"physical,omitempty"` // whether a hardware card is behind the interface
	MTU        int      `json:"mtu,omitempty"`
	Speed      float64  `json:"speed,omitempty"` // link speed that card and switch port have negotiated, in bits/s
	HalfDuplex bool     `json:"half_duplex,omitempty"`
	NoLink     bool     `json:"no_link,omitempty"`
	// Counters are the error counters of the ports that are not 0, as "eth0/rx_crc_errors".
	Counters map[string]uint64 `json:"counters,omitempty"`
	Received uint64            `json:"received,omitempty"` // number of packets that all the interface's cards together have received
}

// Names of counters that are judged.
const (
	crcErrors    = "rx_crc_errors"
	frameErrors  = "rx_frame_errors"
	carrierFlaps = "carrier_down_count"
)

func readCard(interfaces netif.Tree, device string) Card {
	c := Card{
		Interface: device, Ports: interfaces.Ports(device), MTU: int(interfaces.Number(device, "mtu")),
		Speed: 1e6 * float64(interfaces.Mbps(device)), Counters: map[string]uint64{},
	}
	linked := len(c.Ports) == 0 // guests keep the carrier of a bridge on, so the ports decide
	for _, port := range c.Ports {
		if interfaces.Text(port, "carrier") != "0" {
			linked, c.HalfDuplex = true, c.HalfDuplex || interfaces.Text(port, "duplex") == "half"
		}
		c.Physical = c.Physical || interfaces.Physical(port)
		c.Received += statistic(interfaces, port, "rx_packets")
		all := driverErrors(port)
		for _, name := range []string{crcErrors, frameErrors, "rx_length_errors", "rx_errors", "tx_errors", "tx_carrier_errors"} {
			all[name] = statistic(interfaces, port, name)
		}
		all[carrierFlaps] = interfaces.Number(port, carrierFlaps)
		for name, n := range all {
			if n > 0 {
				c.Counters[port+"/"+name] = n
			}
		}
	}
	c.NoLink = !linked || interfaces.Text(device, "carrier") == "0"
	return c
}

// readCounters reads the counters outside of the sockets. A slow host drops packets in its card, and
// between the card and the socket (softnet_stat). The bytes are those of the ports, because guests and
// other VLANs share a port without passing through the interface.
func readCounters(interfaces netif.Tree, device string, ports []string) counters {
	c := counters{Unsent: queueDrops(device)}
	if len(ports) == 0 {
		ports = []string{device}
	}
	for _, port := range ports {
		c.Dropped += statistic(interfaces, port, "rx_missed_errors")
		c.In += statistic(interfaces, port, "rx_bytes")
		c.Out += statistic(interfaces, port, "tx_bytes")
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

func statistic(interfaces netif.Tree, device, name string) uint64 {
	return interfaces.Number(device, "statistics/"+name)
}

// queueDrops returns how many packets the queues before a card have dropped.
func queueDrops(device string) uint64 {
	q, _ := netif.ReadQueue(device)
	return q.Dropped
}
