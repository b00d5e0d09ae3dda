// Package role chooses the sequencer.
//
// Each member keeps a [Score]: the mean delay that it would have added as the sequencer in the last few seconds.
//
//	evidence                          delay         for how long
//	the round trip to a majority      as measured   while it lasts
//	high loss, which [Loss] detects   8 ms          while it lasts
//	a pause, or an absence            its length    the same; both at most 150 ms
//
// Loss and pauses are multiplied by the shortest round trip in units of 0.4 ms, so that they cost the role between zones as they do
// in one rack. A member that sends most may be 2 ms farther than the best other one at no cost. Such rules belong in the
// score: releases that judged one rating by different margins would hand the role back and forth.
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
