package bench

import (
	"fmt"
	"io"
)

// Delays are how long the messages of a host waited at each stage of their way, in µs. Of the
// messages that pass a stage together, only the one that waited longest counts.
type Delays struct {
	Sender    Delay `json:"sender"`     // µs from a message's scheduled send time until the program called Stampede
	SendQueue Delay `json:"send_queue"` // µs that a message waited in the send queue, until the processor sent it
	Order     Delay `json:"order"`      // µs from the sending of a message until its sender knew its place in the order
	Receiver  Delay `json:"receiver"`   // µs from the ordering of any host's message until the program had it
}

// Delay has quantiles in µs.
type Delay struct {
	P50 float64 `json:"p50"`
	P99 float64 `json:"p99"`
	Max float64 `json:"max"`
}

// writeDelays writes the longest p99 of each stage.
func writeDelays(w io.Writer, hosts []HostResult) {
	var p99 [4]float64
	for _, h := range hosts {
		if d := h.Delays; d != nil {
			for i, stage := range []Delay{d.Sender, d.SendQueue, d.Order, d.Receiver} {
				p99[i] = max(p99[i], stage.P99)
			}
		}
	}
	if p99 != [4]float64{} {
		fmt.Fprintf(w, "  p99 µs by stage: sender %.1f, send queue %.1f, order %.1f, receiver %.1f\n", p99[0], p99[1], p99[2], p99[3])
	}
}
