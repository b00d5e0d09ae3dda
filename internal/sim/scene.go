package sim

import (
	"stampede/internal/protocol/member"
	"stampede/internal/sim/agenda"
	"stampede/internal/sim/netmodel"
	"stampede/order"
	"stampede/wire"
)

// scene is the part of a world that observers see. An observer checks one rule: it subscribes to events, keeps its own
// records, decides what excuses a violation, and calls failf. It changes nothing that processors can notice.
type scene struct {
	agenda.Agenda // simulated clock and queue of future events

	script    *Script
	line      int   // number of the script line that is running; 0 after the last line
	timeout   int64 // shortest failure timeout of all processors, in ns
	nodes     []*node
	nets      []*network
	rules     []*rule
	outsider  *node // attacker outside the cluster, which sends forgeries and replays and runs no protocol
	lied      bool  // whether a forged datagram has been sent that receivers cannot tell from a genuine one
	converged bool  // whether the final phase has begun, in which all faults have ended and the cluster must recover

	failure  *Failure
	coverage Coverage

	// The events:
	onStart, onEnd    event[*node] // a life begins, or is about to end
	onPause, onResume event[*node] // onResume also tells of a change of starvation
	onRelink          event[*node]
	onPass            event[passing]
	onSend            event[*parcel]
	onCarry           event[journey] // the network has decided about a datagram for one receiver
	onArrive          event[journey] // a datagram has reached a socket buffer, or was lost there
	onReceive         event[receipt]
	onEnter           event[entering]
	onDeliver         event[delivery]
	onAnswer          event[answer]
	onCommand         event[*Line] // a line of the script has run
	onFinish          event[struct{}]
}

// event is a list of subscribers. They must not keep the parcels and frames that they are shown.
type event[T any] []func(T)

func (e *event[T]) subscribe(f func(T)) { *e = append(*e, f) }

func (e event[T]) publish(v T) {
	for _, f := range e {
		f(v)
	}
}

// passing is a pass of a node's loop, with the problems that it has reported.
type passing struct {
	node     *node
	problems []member.Problem
}

// journey is what has happened to a datagram on the way to one receiver.
type journey struct {
	*parcel
	to *node
	netmodel.Fate
}

// receipt is a datagram that a node has given to its protocol.
type receipt struct {
	*parcel
	to        *node
	verdict   wire.Verdict
	confirmed bool // whether it came on a path that the node had confirmed
	kept      bool // whether the node has stored it
}

// entering is a regular configuration that a node enters. The node's field config is still the one before.
type entering struct {
	node   *node
	change *member.Change
}

// answer is the result of a command or a read that a node's replica has got from a load; see replicas_load.go.
type answer struct {
	node  *node
	due   int64 // time (ns) of the call
	size  int   // length of the command in bytes
	flood bool  // whether the command is part of a flood, so that its delay means nothing
	read  bool
}

// delivery is a message that a node delivers. After a lie, its sender may not have sent it, and life may be nil.
type delivery struct {
	node  *node
	life  *life // of the sender
	batch *order.Delivery
	frame *wire.Frame
}

// message returns what was sent, or nil.
func (d delivery) message() *message {
	if !d.life.has(d.frame.Number) {
		return nil
	}
	return &d.life.sent[d.frame.Number-1]
}
