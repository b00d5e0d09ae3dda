// Package programs runs random programs on package evs, in simulated time, and checks that each handle gets exactly its
// messages, or an error that tells of the loss.
//
// A seed gives a world: a few hosts with random settings, whose programs open handles, send, receive, join and leave in all
// ways, under loss, pauses, partitions, crashes and departures. Each host also has a witness, which is a handle that promptly
// receives all groups. Package verify checks the witnesses against the promises of extended virtual synchrony, and each
// other handle is compared with the witness of its host.
//
//	go test ./internal/suites/programs -run TestRandomPrograms -seed 5000 -seeds 1000
//
// Goroutines that run at the same simulated moment can race, so a failure may need several runs of its seed.
package programs
