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
//	               pace.go           intervals and time limits, which large clusters make longer
//	configuration  configuration.go  the current configuration
//	outbox         send.go           writes datagrams, and keeps replies until the next step
//	neighbours     neighbours.go     who is there, at which address, and was heard when
//	               suspect.go        which members have failed
//	               forgotten.go      addresses of those that were forgotten
//	               timeout.go        longer timeouts for members that are often silent although they are alive
//	               status.go         what operators are told of other processors
//	hearing        hearing.go        the rows: who hears whom
//	               graph.go          the sets of processors that hear each other
//	               parting.go        when healthy members may be parted
//	               relay.go          the rows that others can only learn from this processor
//	               outsiders.go      does the set rule want another membership?
//	               startup.go        the first configuration, and who waits for it
//	challenges     confirm.go        is a processor alive, and at this address?
//	               paths.go          confirms the further links of a processor
//	               hello.go          sends and reads Hellos
//	listener       listener.go       Joins and Beacons: which ones count, and what they say
//	               flapping.go       processors that are lost and found again and again
//	               filter.go         is unicast dropped while multicast arrives?
//	               keys.go           which keys the others have
//	copies         copies.go         unicast copies where multicast fails
//	ownID          duplicate.go      another processor with the id of this one
//	pathSizes      pathsize.go       shorter datagrams, and longer ones again
//	pauseDetector  pauses.go         was this processor itself not running?
//	formation      formation.go      the next configuration: attempts, their members and time limits
//	               attempt.go        what is known in one attempt
//	               commit.go         the proposal, and who accepts it
//	               answers.go        what the members hold, and the result of it
//	               summaries.go      combines answers, and splits summaries into datagrams
//	               longform.go       Answers and States for older members
//	               partset.go        collects a body that comes in several datagrams
//	               settings.go       members whose settings differ
//	               profile.go        what members tell those from other configurations
//	               recovery.go       what members fetch from each other
//	               divergence.go     members that hold different datagrams
//	               limit.go          how many members a configuration can have
//	               version.go        which versions of the format the others understand
//	application    application.go    what the application sees: configurations and deliveries
//	leaving        leave.go          leaves the cluster
//
// Package links chooses among the links of a processor. On each of them, the network may lose some
// datagrams and let others pass. Several parts find ways around that:
//
//	send to all what may not arrive at one   askByAll (confirm.go), wayTo (formation.go)
//	send to one what may not arrive at all   copies.go, sendProposal (commit.go)
//	send shorter datagrams, and no trains    pathsize.go
//
// The phases:
//
//	change.go       which event leads from one phase to the next
//	gather.go       what Machine does in Gather
//	commit.go       in Commit
//	recovery.go     in Recovery
//	install.go      when a configuration begins
//	operational.go  while it is running
//	isolate.go      when this processor may differ from the other members
//	invariants.go   what holds after each step, in each phase
//
// The protocol follows Totem (Amir, Moser, Melliar-Smith, Agarwal, Ciarfella,
// "The Totem Single-Ring Ordering and Membership Protocol", ACM TOCS 1995), with
// a representative instead of the token. docs/protocol.md describes it.
package member
