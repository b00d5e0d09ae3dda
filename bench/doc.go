// Package bench measures Stampede and checks, in the same run, that it delivered
// what it promises. A run whose order was wrong has no figures.
// Only the names that the manual and the examples show, and those that they need, stay compatible (docs/compatibility.md).
//
// Each host of a run is a process of its own, a worker, so that hosts share nothing
// but the network. With a daemon, a host has several: the daemon and its clients.
//
// Most users want the command stampede bench. In Go, start from [Default], call [Request.Plan] and [Run], and call
// [Work] in each child process. The [Plan] lists a [Scenario] for each run, and Run returns a [Result] for each.
package bench

// The workers never see a Scenario: it is compiled into their workload, site and fault (package bench/internal/worker).
//
// The names of the files begin with their subject:
//
//	scenario  what a run is, and the suites that list runs
//	engine    the table of the systems that can be measured, and a file for each kind
//	run       the parent: builds programs, starts the workers on their hosts, repeats disturbed runs, and sweeps rates
//	result    judges a run, compares it with other and earlier runs, and takes medians
//	report    shows results as tables and pages, and writes them to files
