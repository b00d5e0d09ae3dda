// Package engine is a whole processor without sockets, goroutines and timers. Time and datagrams go
// in; datagrams, events and the next deadline come out.
//
// Processors find each other, agree on who is a member, and deliver all messages at all members in
// one order. You carry their datagrams: over UDP, channels or a simulated network. The network may
// lose, repeat and reorder them. Package evs runs this same code on its own sockets; use that if UDP
// suits you.
//
// # The loop
//
// Give each processor a number and an address. Without IP, invent the addresses: you route by them.
//
//	p, err := engine.New(engine.Config{ID: 1, Address: all[0], Peers: all, Expect: 3, StartTogether: true})
//
// Then run this loop for each processor. One goroutine at a time may use a Processor.
//
//	arrivals := make(chan arrival, 128) // twice Config.Window
//	start := time.Now()
//	for {
//		for _, d := range p.Step(time.Since(start)) {
//			send(d.To, d.Bytes) // must not block: drop the datagram instead
//		}
//		for e := range p.Events() {
//			handle(e)
//		}
//		if err := p.Err(); err != nil {
//			return err // engine.ErrLeft after p.Leave()
//		}
//		select {
//		case a := <-arrivals:
//			p.Receive(time.Since(start), a.from, a.bytes) // from is the sender's Config.Address
//		case <-time.After(p.Deadline() - time.Since(start)):
//		}
//	}
//
// Call [Processor.Send] and [Processor.Leave] at any place in it, for example in handle or in another
// case of the select. Several calls of Receive and Send before one Step save time and datagrams.
//
// Time is the duration since any moment before New, on a clock that never goes back. Each processor
// may have its own clock. A simulation can set the time to the earliest deadline or arrival.
//
// # Events
//
// A configuration is a set of processors, its members, that hear each other. A Regular event
// begins one. If processor 3 crashes, 1 and 2 both see:
//
//	Regular       members 1 2 3
//	Deliver ...   messages of all three; each sender delivers its own, too
//	Transitional  members 1 2, which go on together; after Config.FailureTimeout
//	Deliver ...   the last messages of the old configuration, perhaps none
//	Regular       members 1 2
//	Deliver ...   messages of 1 and 2
//
// Members that go on together see the same Agreed and Safe messages in the same order, and both
// events at the same place and with the same fields. No message of theirs is lost. They may all lack
// the last ones of the member that has crashed. The same events come when a processor
// leaves or joins. Warning events can come at any place, as when a member falls silent.
//
// A message reaches only the members of one configuration. A processor that joins gets no earlier
// ones. If the network splits, each part goes on by itself, without a majority, and the parts merge
// later. Nothing is stored on disk.
//
// To crash a processor, stop calling it. To restart it, call New again. There is nothing to close.
//
// # Memory
//
// What you pass to New, Send and Receive stays yours: they copy it. What Step and Events return is
// yours, too: you may keep it, change it, or give it to another goroutine.
//
// [Processor.ReceiveBatch] and [Processor.StepBatch] save the copies of datagrams, for programs that
// use package sock.
package engine
