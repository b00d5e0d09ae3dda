package worker

import (
	"time"

	"stampede/evs"
)

// Plan is a run as its workers see it. Package bench compiles it from a valid scenario, so it has no words to look up, no
// defaults to fill in, and no impossible combinations.
type Plan struct {
	Workload
	Site
	Fault
}

// Workload is what is measured, and what its clients send.
type Workload struct {
	Subject Subject
	Engine  string // name of the engine, for a service of another module

	Senders    int // hosts that send, starting with host 1
	Clients    int // programs or callers on each host, at least 1
	Groups     int // groups that each sender addresses in turn; 0 means 1
	Goroutines int // goroutines of each client that send a flood through its one handle; 0 means 1
	Size       int // bytes of a message; their mean with a Mix
	Mix        Mix // nil if all messages have the same size
	Filler     Filler
	Guarantee  evs.Guarantee
	Rate       float64 // messages/s of each sender; 0 = a flood

	OneHandle bool // whether one handle of each host joins all groups; otherwise each group has its own

	Delivery Delivery
	InParts  bool // whether long messages are delivered in the parts in which they arrived
	ZeroCopy bool // whether messages are sent by McastZeroCopy
	Echo     bool // whether host 2 answers each message of host 1
	Probed   bool // whether small messages are timed beside a flood
	Idle     bool // whether so little is sent that the run shows the cost of an idle cluster

	// The rest concerns only replicated services.
	Stream   bool // whether a caller gives commands without waiting for each
	OpenLoop bool // whether further callers are started, so that each call is made when it is due
	Gateway  bool // whether the commands come from a client outside the cluster
	InFlight int  // commands that a stream or the gateway keeps unanswered; 0 = as many as it can
	Queries  bool // whether the gateway sends queries instead of commands
	StateMB  int  // size of the state before the run begins
	Follower Follower

	ReadPercent int           // share of the calls that are linearizable reads
	CallTimeout time.Duration // timeout of each call's own context; 0 = all calls share one context
}

// Subject is the kind of system that a worker opens.
type Subject uint8

const (
	External Subject = iota // opened by another program
	Messages                // package evs
	Replica                 // package evs/replica
	Sockets                 // package sock, without the protocol
	PingPong                // package sock with one message in flight; with Workload.Echo, bare UDP
)

// Delivery is the method of evs.Handle with which a client takes its events.
type Delivery uint8

const (
	ByReceive Delivery = iota
	ByServe
	ByPoll
	ByEvents
)

// Follower is the behaviour of a client that follows the output of a service.
type Follower uint8

const (
	NoFollower Follower = iota // the service has no output
	ReadingFollower
	HangingFollower
)

// Site is the hosts and their settings.
type Site struct {
	Hosts      int
	OwnMachine bool  // whether each host has a machine to itself
	Spins      bool  // whether the clients busy-wait, and so need a CPU of their own
	CPUs       []int // CPUs to which the hosts are pinned in turn

	Socket         evs.Socket
	Protocol       evs.Protocol
	Compress       evs.Compression
	MTU            int
	FailureTimeout time.Duration
	CrashNotice    bool
}

// Fault is what disturbs the run. All but the loss happens at FaultTime.
type Fault struct {
	Killed, Paused int  // hosts that the parent kills or pauses; 0 = none
	Joins          bool // whether the last host joins the service
	Backup         bool // whether the gateway takes a backup
	Upgrade        bool // whether the last replica is upgraded
	MeasuresGap    bool // whether clients note the longest time without a delivery

	LossPercent float64 // share of the arriving datagrams that each host drops
	LossSeed    uint64
}

// lastVersion returns the version that a service with a gateway has at the end of the run. It begins with 1.
func (f *Fault) lastVersion() int {
	if f.Upgrade {
		return 2
	}
	return 1
}

// MaxHosts is the limit of Site.Hosts.
const MaxHosts = 64
