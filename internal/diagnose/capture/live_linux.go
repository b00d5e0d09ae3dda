package capture

import (
	"context"
	"fmt"
	"net"
	"strings"
	"sync"

	"github.com/gopacket/gopacket/layers"
	"github.com/gopacket/gopacket/pcapgo"
	"golang.org/x/net/bpf"
)

// Live returns a reader of what a network interface sends and receives from now on. Next blocks
// until a datagram comes, and returns an error when ctx ends.
func Live(ctx context.Context, name string) (*Reader, error) {
	source, err := pcapgo.NewEthernetHandle(name)
	if err != nil {
		hint := "ip link shows the names"
		if strings.Contains(err.Error(), "not permitted") {
			hint = "run this as root"
		}
		return nil, fmt.Errorf("interface %s: %w (%s)", name, err, hint)
	}
	link := layers.LinkTypeEthernet
	if i, err := net.InterfaceByName(name); err == nil && i.Flags&net.FlagLoopback != 0 {
		if err := source.SetBPF(incoming()); err != nil {
			return nil, fmt.Errorf("interface %s: %w", name, err)
		}
	} else if err == nil && len(i.HardwareAddr) != 6 { // a tunnel: its packets begin with the IP header
		link = layers.LinkTypeRaw
	}
	r := newPackets(source, func() layers.LinkType { return link })
	var mu sync.Mutex
	dropped := 0
	r.dropped = func() int {
		mu.Lock()
		defer mu.Unlock()
		if stats, err := source.Stats(); err == nil { // reading resets the kernel's counter
			dropped += int(stats.Drops)
		}
		return dropped
	}
	context.AfterFunc(ctx, func() {
		r.dropped() // a closed socket has no counter
		source.Close()
	})
	return r, nil
}

// incoming accepts the packets that were received. A loopback interface shows each packet twice:
// when it is sent, and when it is received.
func incoming() []bpf.RawInstruction {
	const outgoing, all = 4, 1 << 18 // the kernel's packet type PACKET_OUTGOING, and a snap length longer than any packet
	program, _ := bpf.Assemble([]bpf.Instruction{
		bpf.LoadExtension{Num: bpf.ExtType},
		bpf.JumpIf{Cond: bpf.JumpEqual, Val: outgoing, SkipTrue: 1},
		bpf.RetConstant{Val: all},
		bpf.RetConstant{Val: 0},
	})
	return program
}
