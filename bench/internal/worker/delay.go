package worker

import "stampede/evs"

// Delay has quantiles in µs.
type Delay struct{ P50, P99, Max float64 }

func delayOf(ns *evs.Distribution) Delay {
	return Delay{float64(ns.P50) / 1e3, float64(ns.P99) / 1e3, float64(ns.Max) / 1e3}
}

// Delays are how long messages waited at the stages of a processor.
type Delays struct{ SendQueue, Order, Receiver Delay }

// stages are the times that a processor has measured: in the send queue, for the order, and for the receiver.
type stages [3]*evs.Distribution

func (p *processor) stages() (w stages) {
	index := map[string]int{"loop_send_delay": 0, "loop_order_delay": 1, "loop_receive_delay": 2}
	for _, m := range p.Metrics() {
		if i, ok := index[m.Name]; ok {
			w[i] = m.Distribution
		}
	}
	return w
}

// since returns the delays between two calls of processor.stages.
func (w stages) since(before stages) *Delays {
	return &Delays{delayOf(w[0].Since(before[0])), delayOf(w[1].Since(before[1])), delayOf(w[2].Since(before[2]))}
}
