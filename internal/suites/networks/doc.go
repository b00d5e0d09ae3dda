// Package networks tests two links on the networks that real clusters have, with Debian's Corosync as the control.
// It crosses layouts of switches, routers and routes to hosts, on IPv4 and IPv6, with four faults: a pulled cable, a
// dead switch, ifdown, and a lost address. The fault hits link 1, is mended, and then hits link 2.
//
// Each row runs in three labs: Corosync, Stampede with the same corosync.conf, and Stampede with a list of peers. Where
// Corosync excludes no host, or the layout leaves a link for certain, Stampede must keep its configuration, unless the
// log has warned by naming arp_ignore. The output of stampede links must agree with what plain UDP sockets can reach.
// A second test moves each cluster to the other network by two reloads.
//
// The tests need root. A row takes about 35 s, and needs half a core:
//
//	LONG_TESTS=1 go test -v ./internal/suites/networks                                 a sample of the table
//	LONG_TESTS=1 go test -v ./internal/suites/networks -timeout 1h -parallel 3 -all    all of it
package networks
