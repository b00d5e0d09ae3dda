// Package programs runs random programs on package evs, in simulated time, and checks that each handle gets exactly its
// messages, or an error that tells of the loss.
//
// A seed gives a world: a few hosts with random settings, whose programs open handles, send, receive, join and leave in all
// ways, under loss, pauses, partitions, crashes and departures. Each host also has a witness, which is a handle that promptly
// receives all groups. Package verify checks the witnesses against the promises of extended virtual synchrony, and each
// other handle is compared with the witness of its host.
//
// Four further kinds of worlds check progress on a sound network, by the bounds of docs/promises.md:
//
//   - Servers answer a burst in their receiving loops, by workers or in a pipeline, while readers may pause.
//   - Requesters flood such a server without end, and an unrelated sender must not wait.
//   - The last reader of a pipeline is slow or pauses. No server may drop a reply, also if its calls have deadlines, and an
//     unrelated sender must soon get back the memory that it lends.
//   - Crowds of goroutines keep the send queues full.
//
// One world in five has a host that is too old for debts, except where the last reader is slow.
// This command runs 1,000 worlds of each kind:
//
//	go test ./internal/suites/programs -run TestRandomPrograms -seed 5000 -seeds 1000 -timeout 1h
//
// Goroutines that run at the same simulated moment can race, so a failure may need several runs of its seed.
package programs
