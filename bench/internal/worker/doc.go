// Package worker is one process of a bench: it opens what its [Plan] describes, sends, receives, times the deliveries and checks their order.
//
// The process that runs the bench starts the workers (package hosts) and talks with
// each of them in lines of JSON:
//
//	parent                                worker
//	assignment  ───────────────────────▶  opens its system, joins the group
//	            ◀───────────────────────  ready
//	schedule    ───────────────────────▶  sends from start to end
//	            ◀───────────────────────  progress, at short intervals, until all is here
//	collect     ───────────────────────▶  stops receiving
//	            ◀───────────────────────  outcome: marks, order, latency
//	end of input ──────────────────────▶  closes its system
//
// The load client in C (package cclient) is a worker, too.
package worker
