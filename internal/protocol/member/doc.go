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
// # Parts
//
// Each part is a type with one job. It has pointers to the parts that it uses. Machine passes
// arrivals to the parts, and changes the phase.
//
//	base           config.go         settings, phase and counters, which all parts read
//	               base_pace.go           intervals and time limits, which large clusters make longer
//	configuration  configuration.go  the current configuration
//	outbox         outbox.go           writes datagrams, and keeps replies until the next step
//	neighbours     neighbours.go     who is there, at which address, and was heard when
//	               neighbours_suspect.go        which members have failed
//	               neighbours_forgotten.go      addresses of those that were forgotten
//	               peer_liveness.go        longer timeouts for members that are often silent although they are alive
//	               neighbours_status.go         what operators are told of other processors
//	hearing        hearing.go        the rows: who hears whom
//	               hearing_sets.go          the sets of processors that hear each other
//	               hearing_parting.go        when healthy members may be parted
//	               hearing_relay.go          the rows that others can only learn from this processor
//	               hearing_outsiders.go      does the set rule want another membership?
//	               hearing_startup.go        the first configuration, and who waits for it
//	challenges     challenges.go        is a processor alive, and at this address?
//	               listener_paths.go          confirms the further links of a processor
//	               machine_hello.go          sends and reads Hellos
//	listener       listener.go       Joins and Beacons: which ones count, and what they say
//	               listener_flapping.go       processors that are lost and found again and again
//	               listener_filter.go         is unicast dropped while multicast arrives?
//	               listener_keys.go           which keys the others have
//	copies         copies.go         unicast copies where multicast fails
//	ownID          ownid.go      another processor with the id of this one
//	pathSizes      pathsizes.go       shorter datagrams, and longer ones again
//	pauseDetector  pausedetector.go         was this processor itself not running?
//	formation      formation.go      the next configuration: attempts, their members and time limits
//	               formation_attempt.go        what is known in one attempt
//	               formation_commit.go         the proposal, and who accepts it
//	               formation_answers.go        what the members hold, and the result of it
//	               formation_summaries.go      combines answers, and splits summaries into datagrams
//	               formation_longform.go       Answers and States for older members
//	               formation_partset.go        collects a body that comes in several datagrams
//	               neighbours_settings.go       members whose settings differ
//	               formation_profile.go        what members tell those from other configurations
//	               formation_recovery.go       what members fetch from each other
//	               formation_divergence.go     members that hold different datagrams
//	               limit.go          how many members a configuration can have
//	               formation_version.go        which versions of the format the others understand
//	application    application.go    what the application sees: configurations and deliveries
//	leaving        leaving.go          leaves the cluster
//
// Package links chooses among the links of a processor. On each of them, the network may lose some
// datagrams and let others pass. Several parts find ways around that:
//
//	send to all what may not arrive at one   askByAll (challenges.go), wayTo (formation.go)
//	send to one what may not arrive at all   copies.go, sendProposal (machine_commit.go)
//	send shorter datagrams, and no trains    pathsizes.go
//
// The phases:
//
//	machine_change.go       which event leads from one phase to the next
//	machine_gather.go       what Machine does in Gather
//	formation_commit.go       in Commit
//	formation_recovery.go     in Recovery
//	machine_install.go      when a configuration begins
//	machine_operational.go  while it is running
//	machine_isolate.go      when this processor may differ from the other members
//	invariants.go   what holds after each step, in each phase
//
// The protocol follows Totem (Amir, Moser, Melliar-Smith, Agarwal, Ciarfella,
// "The Totem Single-Ring Ordering and Membership Protocol", ACM TOCS 1995), with
// a representative instead of the token. docs/protocol.md describes it.
package member
