package sim

// With "set payloads written", an application makes a common mistake: it writes into each payload after reading it. All
// promises still hold, so nobody else may get the changed bytes. Its processor may report the mistake, and may isolate
// itself. No other processor may do either.

// writeInto changes a payload that the application of n has read, if that application does so. The mistake ends with the
// world's other faults.
func (w *world) writeInto(n *node, payload []byte) {
	if n.set.Writes && !w.converged && len(payload) > 0 {
		payload[len(payload)/2]++
	}
}

// isolatedByWrites reports whether the writes of its application have isolated a processor in this life.
func (n *node) isolatedByWrites() bool {
	return n.set.Writes && n.core.Counters.Aparts > n.core.Counters.Unfetched
}

// payloadWrites lets one application, several or all write into payloads in some worlds. A replica keeps its payloads, and a calm
// world must keep its configuration.
func (g *generator) payloadWrites() {
	if !g.shape.Calm && !g.shape.Replicas && g.chance(10) {
		g.line("set payloads written%s", pick(g, "", " of ID", " of "+list(g.ids[:1+g.rng.IntN(g.n)])))
	}
}
