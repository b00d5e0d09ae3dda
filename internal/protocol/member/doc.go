// Package member runs a whole processor: it finds other processors, agrees with
// them on configurations, detects members that fail, and runs the order of the
// current configuration (package order).
//
// A Machine is a pure state machine, like order.Session: its driver passes in
// datagrams and the time, and takes out datagrams and events. A processor is in
// one of these phases:
//
//	          a set is proposed     all have answered     all have said Hold
//	start ──► Gather ───────► Commit ───────────► Recovery ───────► Operational
//	           ▲  ▲             │                    │                   │
//	           │  └─────────────┴────────────────────┘                   │
//	           │       no progress, or a member gave up                  │
//	           └─────────────────────────────────────────────────────────┘
//	               a member is silent or leaves, or others are found
//
// From any phase, a processor goes to Commit if it accepts another processor's
// proposal. When it leaves the cluster, it ends in the phase gone, and only repeats
// its Leave.
//
//   - Gather: processors send Joins, which tell who hears whom. When nothing
//     changes any more, all of them compute the same sets of processors that hear
//     each other.
//   - Commit: the processor with the lowest id of a set, its representative,
//     proposes a new configuration. Each member answers with what it holds of its
//     old configuration, and stops working in that. The representative sends the
//     result of all answers to all members.
//   - Recovery: members that come from the same old configuration send each other
//     what one of them lacks, and say Hold to the representative when they have it
//     all. When all have, the representative installs the new configuration.
//   - Operational: messages are ordered and delivered. Beacons look for others.
//
// The old configuration keeps working until the first attempt to form a new one. Then
// it is frozen, but it stays the current one (type configuration) until the new one is
// installed. Its last messages are delivered while the new configuration is already
// running, so a slow application does not delay an installation.
//
// # Terms
//
// docs/protocol.md defines the terms. The names of datagrams begin with a capital letter:
//
//   - A Join, in Gather, and a Beacon, at other times, announce a processor to all. They carry its
//     row: the list of the processors that it hears.
//   - A Challenge checks that a processor is alive at an address. One that has answered is confirmed.
//   - A Hello tests one link between two members.
//   - A Profile tells new members the programs and groups of a processor.
//
// # Parts
//
// Each part is a type with one job, and its methods are in the files that begin with its name. It has
// pointers to the parts that it uses. Machine passes arrivals to the parts, and changes the phase.
//
//	base           settings, phase, counters and intervals, which all parts read
//	configuration  the current configuration
//	presence       which members still show that they are in it
//	outbox         writes datagrams, and keeps replies until the next step
//	peer           what is known of one other processor; its comment says which part writes what
//	neighbours     the peers: who is there, at which address, and who has failed
//	hearing        the rows, and the sets that package setrule makes of them
//	challenges     is a processor alive, and at this address?
//	listener       Joins and Beacons: which ones count, and what they say
//	hosts          is a sender at an address that is listed for its id?
//	copies         unicast copies where multicast fails
//	ownID          another processor with the id of this one
//	pathSizes      shorter datagrams, and longer ones again
//	pauseDetector  was this processor itself not running?
//	formation      the next configuration: attempts, proposals, answers and their result
//	application    what the application sees: configurations and deliveries
//	leaving        leaves the cluster
//
// Machine has a file for each phase. machine_change.go says which trigger leads from one phase to the
// next, machine_rest.go what an idle processor leaves out, machine_fenced.go how the losers of a partition
// learn of it in time, votes.go which configuration is quorate, restarts.go whether a member has only been
// down, and invariants.go what holds after each step.
//
// Package links chooses among the links of a processor. On each of them, the network may lose some
// datagrams and let others pass. Several parts find ways around that:
//
//	send to all what may not arrive at one   challenges.askByAll, formation.wayTo
//	send to one what may not arrive at all   copies, formation.sendProposal
//	send shorter datagrams, and no trains    pathSizes
//
// The protocol follows Totem (Amir, Moser, Melliar-Smith, Agarwal, Ciarfella,
// "The Totem Single-Ring Ordering and Membership Protocol", ACM TOCS 1995), with
// a representative instead of the token. docs/protocol.md describes it.
package member
