// Package verify checks whether a cluster kept its promises. It reads the traces
// of its processors (package trace) and knows nothing of the protocol that made
// them, so a mistake cannot be in both.
//
// The promises are those of extended virtual synchrony (Moser, Amir,
// Melliar-Smith, Agarwal: "Extended Virtual Synchrony", ICDCS 1994) and FIFO order.
// Each is a Rule; docs/promises.md explains them and the one exception.
//
// # Assumptions
//
// All traces of a run are checked together. Every processor has one handle that
// joined all groups before the first send, so that it delivers, and records,
// whatever it can deliver.
//
// A life that went from a configuration to the next one did not fail in it, and
// must have delivered everything that a member must deliver. A life that ended in
// a configuration is excused there, whether it crashed, left, or was still running
// when the trace ended; SetRunning removes this excuse. A member without a trace is
// taken for one that failed. A killed process may have entered a configuration that its
// trace lacks, unless stampede verify is given --exact.
//
// A message that nobody delivered may still be queued. It counts as lost only if a later
// message of its sender (not unordered) was delivered, or if the simulator says that the
// sender has received everything.
//
// # Method
//
// Add checks each event with what its own life did before. Finish compares the
// lives. Most of its work is to find the one order of the agreed and safe messages
// of each configuration:
//
//	order of the regular configuration    w1  w2  w3  w4  w5  w6
//	delivered by processor 1              w1  w2  w3  w4  w5  w6
//	delivered by processor 2              w1  w2  w3 | w4  w6  m2  m3
//	                                                 transitional event
//
// The longest sequence that a member delivered in the regular configuration is the
// order; the sequences of the others must be prefixes of it. What a processor
// delivers after its transitional event, its tail, continues the order. A tail can
// have gaps, because messages are lost with their senders. It can end with messages
// that lost their place in the order (m2 and m3): the last processors that knew it
// failed, and the others deliver these messages by sender and number. A trace does
// not show where this part begins, so the Checker assumes the longest one possible.
// That part never reaches back to a message that anybody has delivered as safe in the
// regular configuration. A processor that fails within it counts as having delivered
// all of it, unless a survivor went with it.
//
// The order and all tails then form a graph with an edge from each message to the
// next one, which must have no cycle. Finally, tails are compared for gaps and
// missing safe messages.
//
// Time is proportional to the number of events, except that the tails of one
// configuration are compared in pairs. Memory is 8 bytes per event and about 80 per
// message.
package verify
