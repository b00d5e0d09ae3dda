package lab

import (
	"context"
	"encoding/json"
	"fmt"
	"os/exec"
	"strings"
)

// cardQueueBytes is more than a socket can have waiting, so that a card slows its senders down and drops nothing.
const cardQueueBytes = 16_000_000

// Limit gives the host's cards and their ports of the switch a rate in Mbit/s. A port drops what exceeds its buffer.
// Call CutTrains too, or a port takes a whole train for one packet. Limit needs the command tc of iproute2.
func (h *Host) Limit(ctx context.Context, mbit float64, bufferBytes int) error {
	limit := func(namespace, device string, bytes int) error {
		burst := max(3200, mbit*50) // two frames, or 400 µs, which covers the lateness of the kernel's timers
		_, err := h.lab.tc(ctx, namespace,
			fmt.Sprintf("qdisc replace dev %s root tbf rate %.0fbit burst %.0f limit %d", device, mbit*1e6, burst, bytes))
		return err
	}
	return h.eachLink(func(k *Link) error {
		// A promiscuous bridge forwards copies. An original would be charged to its sender's socket while it waits at
		// the port, and so slow the sender down, which no switch does.
		if err := h.lab.run(ctx, k.onBridge(), "link set "+bridge(k.number)+" promisc on"); err != nil {
			return err
		}
		if err := limit(k.onHost(), k.Interface, cardQueueBytes); err != nil {
			return err
		}
		return limit(k.onBridge(), k.port(), bufferBytes)
	})
}

// PortCounters are the numbers of packets that a port with a limit has sent and dropped.
type PortCounters struct{ Packets, Drops uint64 }

// Ports returns the counters of the ports that have a limit, by their names.
func (l *Lab) Ports(ctx context.Context) (map[string]PortCounters, error) {
	text, err := l.tc(ctx, l.names[0], "-s -j qdisc")
	if err != nil {
		return nil, err
	}
	var queues []struct {
		Kind, Dev string
		PortCounters
	}
	if err := json.Unmarshal(text, &queues); err != nil {
		return nil, fmt.Errorf("lab: the counters of tc: %w", err)
	}
	ports := map[string]PortCounters{}
	for _, q := range queues {
		if q.Kind == "tbf" {
			ports[q.Dev] = q.PortCounters
		}
	}
	return ports, nil
}

func (l *Lab) tc(ctx context.Context, namespace, command string) ([]byte, error) {
	arg := append([]string{"netns", "exec", namespace, "tc"}, strings.Fields(command)...)
	out, err := exec.CommandContext(ctx, l.ip, arg...).CombinedOutput()
	if err != nil {
		return nil, fmt.Errorf("lab: tc %s (Debian package iproute2, kernel module sch_tbf): %w: %s",
			command, err, strings.TrimSpace(string(out)))
	}
	return out, nil
}
