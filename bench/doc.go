// Package bench measures Stampede and checks, in the same run, that it delivered
// what it promises. A run whose order was wrong has no figures.
//
// Each host of a run is a process of its own, a worker, so that hosts share nothing
// but the network. With a daemon, a host has several: the daemon and its clients.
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
// The names of the files begin with their subject:
//
//	scenario  what a run is, and the suites that list runs
//	engine    the table of the systems that can be measured, and a file for each kind
//	run       the parent: builds programs, starts the workers on their hosts, repeats disturbed runs, and sweeps rates
//	worker    a worker: opens what is measured, sends and receives, and checks the order
//	result    judges a run, compares it with other and earlier runs, and takes medians
//	report    shows results as tables and pages, and writes them to files
//
// The load client in C (package cclient) is a worker, too.
package bench
