package poll

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"stampede/internal/kernel/netif"
)

// suspendTime is the time after which the kernel switches a card's interrupts
// on again if the loop does not call Wait. Until then, other programs get no
// packets, and only the card's ring holds what arrives: 1024 datagrams of 1500
// bytes arrive in 1.2 ms at 10 Gbit/s. A pass of the loop takes less than a
// millisecond if nothing interrupts it.
const suspendTime = 2 * time.Millisecond

// SuspendInterrupts lets the kernel switch off the interrupts of a network card
// while the loop finds datagrams each time it polls the card. restore ends this;
// it is nil if there is nothing to do.
//
// The kernel has three settings for it, for each receive queue of the card
// (Documentation/networking/napi.rst, "IRQ suspension"):
//
//   - defer-hard-irqs and gro-flush-timeout also delay packets when no program
//     polls the card. So only the administrator sets them. Without them the
//     kernel does not suspend interrupts.
//   - irq-suspend-timeout has no effect unless a program polls the card.
//     SuspendInterrupts sets it if it is 0.
//
// The loop polls one queue at a time. Datagrams in another one would have to
// wait for suspendTime. So the card must have only one queue, unless the
// administrator has set irq-suspend-timeout.
func SuspendInterrupts(ifindex int) (restore func(), err error) {
	c, err := DialNetdev()
	if err != nil {
		return nil, err
	}
	queues, err := c.Queues(ifindex)
	switch {
	case err != nil:
	case len(queues) == 0:
		err = errors.New("the driver has no NAPI instance that can be polled")
	case slices.ContainsFunc(queues, func(q Queue) bool { return q.Defers > 0 && q.Flush > 0 && q.Suspend > 0 }):
		// The administrator or another processor has set it.
	case len(queues) > 1:
		err = fmt.Errorf("the interface has %d receive queues, not one", len(queues))
	case queues[0].Defers == 0 || queues[0].Flush == 0:
		err = errors.New("napi_defer_hard_irqs or gro_flush_timeout of the interface is 0")
	default:
		if err = c.Set(queues[0], NAPISuspend, int(suspendTime)); err == nil {
			return func() {
				c.Set(queues[0], NAPISuspend, 0)
				c.Close()
			}, nil
		}
	}
	c.Close()
	return nil, err
}

// Queue is a NAPI instance: the part of a driver that empties a receive queue.
type Queue struct {
	id                     uint32
	Defers, Flush, Suspend uint64 // a receive queue's NAPI settings: defer-hard-irqs (a count), gro-flush-timeout and irq-suspend-timeout (ns)
}

// Netdev is a connection to the netlink family "netdev" of the kernel
// (Documentation/netlink/specs/netdev.yaml).
type Netdev struct {
	fd     int
	family uint16
}

// Commands and attributes of the family (linux/netdev.h).
const (
	napiGet, napiSet                                          = 11, 14
	napiInterface, napiID, NAPIDefers, NAPIFlush, NAPISuspend = 1, 2, 5, 6, 7
)

// DialNetdev opens a connection.
func DialNetdev() (*Netdev, error) {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_CLOEXEC, unix.NETLINK_GENERIC)
	if err != nil {
		return nil, os.NewSyscallError("socket", err)
	}
	c := &Netdev{fd, unix.GENL_ID_CTRL}
	answers, err := c.ask(unix.CTRL_CMD_GETFAMILY, 0, netif.Attribute(unix.CTRL_ATTR_FAMILY_NAME, []byte("netdev\x00")))
	if err != nil {
		unix.Close(fd)
		return nil, fmt.Errorf("netlink family netdev: %w", err)
	}
	for _, a := range answers {
		c.family = uint16(a[unix.CTRL_ATTR_FAMILY_ID])
	}
	return c, nil
}

// Queues returns the queues of an interface that can be polled.
func (c *Netdev) Queues(ifindex int) (all []Queue, err error) {
	answers, err := c.ask(napiGet, unix.NLM_F_DUMP, netif.Attribute(napiInterface, netif.Number(ifindex)))
	if err != nil {
		return nil, fmt.Errorf("netlink napi-get: %w", err)
	}
	for _, a := range answers {
		all = append(all, Queue{uint32(a[napiID]), a[NAPIDefers], a[NAPIFlush], a[NAPISuspend]})
	}
	return all, nil
}

// Set changes one setting of a queue.
func (c *Netdev) Set(q Queue, setting uint16, value int) error {
	_, err := c.ask(napiSet, 0, netif.Attribute(napiID, netif.Number(int(q.id))), netif.Attribute(setting, netif.Number(value)))
	if err != nil {
		return fmt.Errorf("setting irq-suspend-timeout needs CAP_NET_ADMIN and Linux 6.13: %w", err)
	}
	return nil
}

// Close closes the connection.
func (c *Netdev) Close() { unix.Close(c.fd) }

// ask sends a request and returns the attributes of each answer that are
// numbers.
func (c *Netdev) ask(command byte, flags int, attributes ...[]byte) (answers []map[uint16]uint64, err error) {
	const headBytes = 4 // size of the generic netlink header (struct genlmsghdr) before the attributes
	messages, err := netif.Request(c.fd, c.family, flags, append([][]byte{{command, 1, 0, 0}}, attributes...)...)
	for _, m := range messages {
		answers = append(answers, netif.Numbers(m.Data[min(headBytes, len(m.Data)):]))
	}
	return answers, err
}
