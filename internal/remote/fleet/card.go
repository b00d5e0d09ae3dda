package fleet

import (
	"cmp"
	"fmt"
	"net"
	"strings"

	"stampede/internal/kernel/netif"
)

// Card describes a network interface. The hardware of a bond, VLAN or bridge is that of its first port.
type Card struct {
	Interface string `json:"interface"`
	PCI       string `json:"pci,omitempty"` // vendor and device, as lspci -n shows them
	Driver    string `json:"driver,omitempty"`
	Mbps      uint64 `json:"mbit_per_s,omitempty"` // speed of the link; 0 = not known
	MTU       int    `json:"mtu"`
}

func readCard(link net.Interface) Card {
	c := Card{Interface: link.Name, MTU: link.MTU, Mbps: netif.System.Mbps(link.Name)}
	port := append(netif.System.Ports(link.Name), link.Name)[0]
	c.Driver = driver(port)
	if vendor := netif.System.Text(port, "device/vendor"); vendor != "" {
		c.PCI = strings.ReplaceAll(vendor+":"+netif.System.Text(port, "device/device"), "0x", "")
	}
	return c
}

// IsAddressOnly reports whether the interface only has addresses, whose datagrams leave by other interfaces. Routed
// networks use the loopback interface or a dummy one in that way.
func (c Card) IsAddressOnly() bool { return c.Interface == "lo" || c.Driver == "dummy" }

func (c Card) String() string {
	speed := "unknown speed"
	if c.Mbps > 0 {
		speed = fmt.Sprint(c.Mbps, " Mbit/s")
	}
	return fmt.Sprintf("card %s, driver %s, %s, MTU %d", strings.TrimSpace(c.Interface+" "+c.PCI), cmp.Or(c.Driver, "unknown"), speed, c.MTU)
}

// Card describes the machine's interface on the chosen network.
func (m *Machine) Card() Card { return m.about.Cards[m.Interface] }
