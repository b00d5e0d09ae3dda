package batching

// A round gives each pool two turns: one for its long batches, and one for its short ones, so that a lone caller does not
// wait behind a flood. Within a turn, the lanes go in the order of the pool's queue. No turn can use the room of another,
// so however rarely a round begins, every waiting lane moves up in each.
//
// All turns have room for the same number of bytes: those of the round's longest batch, or BatchBytes if that is more.
// With one batch for each turn, many short commands would each wait for a long one.
type round struct {
	turns   [numPools]struct{ short, long int } // bytes that were submitted in each turn
	longest int                                 // size of the longest batch
}

// turn returns the count of the turn to which a batch belongs.
func (r *round) turn(pool, bytes int) *int {
	if bytes < earlyBytes {
		return &r.turns[pool].short
	}
	return &r.turns[pool].long
}

// hasRoom reports whether a batch fits into its turn. The first one always does.
func (r *round) hasRoom(pool, bytes int) bool {
	used := *r.turn(pool, bytes)
	return used == 0 || used+bytes <= max(r.longest, BatchBytes)
}

func (r *round) add(pool, bytes int) {
	*r.turn(pool, bytes) += bytes
	r.longest = max(r.longest, bytes)
}
