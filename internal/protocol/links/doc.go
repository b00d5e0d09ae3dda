// Package links decides which way each datagram takes. A link is one of a processor's local addresses, and
// a path is a link together with an address of another processor that was confirmed there. A Hello is the
// datagram that tests paths.
//
// The rest of the protocol knows one address for each processor. A Table translates: it finds the
// member behind the source of an arrival, and spreads the trains of a step over links and paths.
// While no processor has several links, it only adds the copies for those that multicast does not
// reach. Otherwise these rules hold:
//
//  1. Each member sends Hellos on all its links. The receiver judges each path by comparing it with
//     the other paths from the same member, and lists the best ones in its own Hellos (path.go). Directed
//     Hellos show whether a path carries unicast and trains, too (directed.go).
//  2. A sender uses the first link that all members list, or as few links as reach them all (spread.go).
//  3. A receiver doubts a path long before it can judge it. Then both sides use all links, and
//     what was lost is repaired at once (hello.go).
//  4. Membership datagrams, repeated requests and retransmissions to all take all paths (spread.go).
//
// Without multicast, each link is paired with one address of each peer (pairing.go). Links can be added
// and removed at any time (addresses.go).
//
// For example, the cable of link 1 is pulled while 1 sends to 2:
//
//	  0 ms  the data and the Hellos on link 1 are lost
//	 10 ms  2 has got two Hellos on link 2 only. It doubts link 1, and sends an empty list
//	        1 sends on both links. 2 requests what it lacks
//	 55 ms  2 judges link 1 silent, and lists link 2. 1 sends on link 2
//	later   link 1 has had no fault for 10 s. 2 lists both links, and 1 returns to link 1
//
// Invariant: the table affects which datagrams arrive and when, never who is a member or what is delivered.
package links
