// Package role chooses the sequencer.
//
// Each member keeps a [Score]: the mean delay that it would have added as the sequencer in the last few seconds.
//
//	evidence                          delay         for how long
//	the round trip to a majority      as measured   while it lasts
//	high loss, which [Loss] detects   8 ms          while it lasts
//	a pause, or an absence            its length    the same; both at most 150 ms
//
// Except during a flood, the delays for loss and pauses are multiplied by the shortest round trip, counted in units of 0.4
// ms. So a fault that makes a sequencer give up its role in one rack also does so between zones. The round trip of the
// member that sends most may be up to 2 ms longer than that of the best other member without giving it a worse score. Such
// rules belong in the score, and not in the margins below: if two releases judged the same rating by different margins,
// their members would hand the role back and forth.
//
// A member reports its score in its Acks, as a [Rating]. One that lacks a CPU for a fifth of the time or more reports
// at least that percentage. The sequencer compares the ratings with a [Chooser], and gives the role
// to the first of these:
//
//  1. the member that sends three quarters of all datagrams, if its score is under twice the lowest;
//  2. itself, if its score is under three times the lowest;
//  3. the member with the lowest score.
//
// The gap between the two margins keeps the role from moving back and forth. Below 1 ms, a score is never too high to keep it.
//
// The package is pure. Times are in ns, and members are named by their index.
package role
