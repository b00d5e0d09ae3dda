package netif

import (
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

const interfaces = "/sys/class/net/"

// Stack is System.Stack.
func Stack(device string) []string { return System.Stack(device) }

// Driver returns the name of the driver of a network card, or "" if the interface is not a card.
func Driver(device string) string {
	driver, err := os.Readlink(interfaces + device + "/device/driver")
	if err != nil {
		return ""
	}
	return filepath.Base(driver)
}

// ReadQueue returns the counters of the queues of a network interface and of its Stack.
func ReadQueue(device string) (q Queue, err error) {
	queues, err := readQueues()
	if err != nil {
		return q, err
	}
	most := uint64(0)
	for _, name := range Stack(device) {
		if i, err := ByName(name); err == nil {
			q.Sent = max(q.Sent, queues[i.Index].Sent) // a datagram may pass through several of them
			dropped := queues[i.Index].Dropped
			if q.Dropped += dropped; dropped > most {
				most, q.Fullest = dropped, name
			}
		}
	}
	return q, nil
}

// tcmsg is struct tcmsg of linux/rtnetlink.h.
type tcmsg struct {
	Family         uint8
	_              [3]uint8
	Index          int32
	Handle, Parent uint32
	_              uint32
}

// Constants of linux/rtnetlink.h, linux/pkt_sched.h and linux/gen_stats.h.
const (
	atRoot       = 0xffffffff // TC_H_ROOT: the parent handle that marks the root qdisc of an interface
	tcaStats2    = 7
	statsBasic   = 1 // TCA_STATS_BASIC: netlink attribute with a qdisc's sent bytes (u64) and packets (u32)
	statsQueue   = 3 // TCA_STATS_QUEUE: netlink attribute with a qdisc's length, backlog, drops, … (u32 each)
	statsPackets = 8 // TCA_STATS_PKT64: netlink attribute with a qdisc's sent packets (u64); follows statsBasic if 32 bits are too few
)

// readQueues returns the counters of the queues of all interfaces, by their index.
func readQueues() (map[int]Queue, error) {
	answers, err := query(unix.RTM_GETQDISC, unix.NLM_F_DUMP, make([]byte, binary.Size(tcmsg{})))
	if err != nil {
		return nil, fmt.Errorf("netlink RTM_GETQDISC: %w", err)
	}
	queues := map[int]Queue{}
	for _, m := range answers {
		var head tcmsg
		if n, err := binary.Decode(m.Data, binary.NativeEndian, &head); err == nil && head.Parent == atRoot {
			queues[int(head.Index)] = parseQueue(m.Data[n:])
		}
	}
	return queues, nil
}

// parseQueue reads the attributes of a queue.
func parseQueue(attributes []byte) (q Queue) {
	native := binary.NativeEndian
	each(attributes, func(kind uint16, stats []byte) {
		if kind != tcaStats2 {
			return
		}
		each(stats, func(kind uint16, b []byte) {
			switch {
			case kind == statsBasic && len(b) >= 12:
				q.Sent = uint64(native.Uint32(b[8:]))
			case kind == statsPackets && len(b) >= 8:
				q.Sent = max(q.Sent, native.Uint64(b))
			case kind == statsQueue && len(b) >= 12:
				q.Dropped = uint64(native.Uint32(b[8:]))
			}
		})
	})
	return q
}
