package replication

// A replica that is behind, the receiver, fetches the log or a snapshot from another one, the supplier. It catches up
// only if this transfer is faster than the log grows, so floods of commands yield to it. These rules affect only speed.
//
//	who        does what                                                          file
//	receiver   sends a Want, and another one for each answer                      epoch_fetch.go
//	supplier   answers with entries, or with parts of its snapshot                catchup_supplier.go
//	           keeps as much in flight as leaves the network's queues short       catchup_transfer.go
//	           reports what has arrived, if the network makes the transfer lag    catchup_transfer.go
//	all        add their share of half of that to their allowance                 catchup_allowance.go
//	           tell whether their commands are a flood or a steady load           batching/load.go
//	           submit batches in rounds, in which lanes and pools take turns      batching/round.go
//	           let a flood's next round wait until the allowance covers the last  batching/yield.go
//
// When the reports stop, so does the limit. Four balances in bytes each answer one question:
//
//	balance         question                                    rises with                falls with
//	transfer.debt   Does the transfer lag?                      twice the log's growth    what the supplier sends
//	allowance.debt  What do the other replicas leave this one?  their entries             their part of each report
//	load.reserve    Is the load within its steady rate?         time, at that rate        this replica's batches
//	yield.credit    May a flood begin its next round?           the allowance             this replica's batches
//
// They decide how much is submitted, but not by which lane. So however little the allowance, every waiting lane gets
// its turn.
//
// Flow control alone would give a transfer at most half of a link, so it would merely keep pace with the log. A smaller
// window for commands would not suffice either, because one large command at a time can take that half. Each transfer has
// its own sliding window: bursts would leave a long path empty, and replicas in different processes cannot share a budget.
