package chaos

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"stampede/internal/lab"
)

// Kind is a kind of fault. docs/lab.md shows the comments of the constants.
type Kind uint8

const (
	Kill      Kind = iota // SIGKILL to a processor, which then starts again
	Sequencer             // SIGKILL to the sequencer of the largest configuration, which then starts again
	Leave                 // SIGTERM: a processor leaves, and then starts again
	Restarts              // a processor is killed and started 2 to 5 times in a row
	Pause                 // SIGSTOP to a processor, and then SIGCONT
	Down                  // a host's network interface goes down and loses its routes
	Loss                  // some hosts lose 1, 5 or 20 % of the incoming packets
	Partition             // two or three groups of hosts do not reach each other
	OneWay                // packets from some hosts to the others are lost, while the opposite direction works
	Multicast             // the switch drops the multicast packets that some hosts send
	Power                 // SIGKILL to all processors, and their disks lose what was not synced
	Link                  // packets from one host to one other are lost, while the opposite direction works
	Clock                 // the wall clocks of one, several or all hosts jump either way, by 1 to 10 s, an hour or a day
	Full                  // a replica's disk is full; the replica and its processor end, and then start again
	Hang                  // all writes and syncs on a replica's disk block
	Slow                  // each sync of a replica's disk takes 5 to 500 ms longer
	Forget                // SIGKILL to one processor, and its disk loses what was not synced

	Cable         // one of a host's network cables is pulled
	Switch        // the switch of one network drops everything; the hosts keep their carrier
	IfDown        // one of a host's network interfaces goes down
	Flap          // one of a host's network cables is out for 200 ms and in for 200 ms, 3 to 10 times
	LinkLoss      // some hosts lose 1, 5 or 20 % of the incoming packets on one network
	LinkOneWay    // packets from some hosts to the others are lost on one network, while the opposite direction works
	LinkMulticast // the switch of one network drops the multicast packets that some hosts send
)

// kinds has the name of each kind, the name of its end, and the range of its duration: from
// too short to be noticed to several times what it takes to be detected.
var kinds = [...]struct {
	word, end string
	min, max  time.Duration
}{
	Kill:      {"kill", "start", 50 * time.Millisecond, 2 * time.Second},
	Sequencer: {"sequencer", "start", 50 * time.Millisecond, 2 * time.Second},
	Leave:     {"leave", "start", 50 * time.Millisecond, 2 * time.Second},
	Restarts:  {"restarts", "start", 500 * time.Millisecond, 3 * time.Second},
	Pause:     {"pause", "resume", 20 * time.Millisecond, 2 * time.Second},
	Down:      {"down", "up", 50 * time.Millisecond, 2 * time.Second},
	Loss:      {"loss", "no loss", 500 * time.Millisecond, 3 * time.Second},
	Partition: {"partition", "merge", 100 * time.Millisecond, 3 * time.Second},
	OneWay:    {"oneway", "heal", 100 * time.Millisecond, 3 * time.Second},
	Multicast: {"multicast", "heal", 500 * time.Millisecond, 5 * time.Second},
	Power:     {"power", "start", 50 * time.Millisecond, time.Second},
	Link:      {"link", "heal", 100 * time.Millisecond, 5 * time.Second},
	Clock:     {"clock", "jump back", 500 * time.Millisecond, 5 * time.Second},
	Full:      {"full", "room", time.Second, 4 * time.Second},
	Hang:      {"hang", "resume", 200 * time.Millisecond, 8 * time.Second},
	Slow:      {"slow", "normal speed", time.Second, 5 * time.Second},
	Forget:    {"forget", "start", 50 * time.Millisecond, 2 * time.Second},

	Cable:         {"cable", "plug", 50 * time.Millisecond, 3 * time.Second},
	Switch:        {"switch", "repair", 50 * time.Millisecond, 3 * time.Second},
	IfDown:        {"ifdown", "up", 50 * time.Millisecond, 3 * time.Second},
	Flap:          {"flap", "plug", 5 * flapTime, 19 * flapTime},
	LinkLoss:      {"linkloss", "no loss", 500 * time.Millisecond, 5 * time.Second},
	LinkOneWay:    {"linkoneway", "heal", 100 * time.Millisecond, 3 * time.Second},
	LinkMulticast: {"linkmulticast", "heal", 500 * time.Millisecond, 3 * time.Second},
}

// Kinds returns all kinds.
func Kinds() (all []Kind) {
	for k := range kinds {
		all = append(all, Kind(k))
	}
	return all
}

func (k Kind) String() string { return kinds[k].word }

// NeedsService reports whether the fault happens to the disk of a replica.
func (k Kind) NeedsService() bool { return slices.Contains([]Kind{Full, Hang, Slow, Forget}, k) }

// Default returns the kinds of faults that are possible on this machine, except those of one link.
func Default(service bool) []Kind {
	return slices.DeleteFunc(Kinds(), func(k Kind) bool {
		return k.NeedsService() && !service || k == Clock && !lab.HasClock || k.OfOneLink()
	})
}

// KindWords returns the words of all kinds, as a flag's description has them.
func KindWords() string { return words(Kinds()) }

// ParseKind returns the kind with that word.
func ParseKind(word string) (Kind, error) { return parse(Kinds(), word) }

func words[T fmt.Stringer](all []T) string {
	var list []string
	for _, v := range all {
		list = append(list, v.String())
	}
	return strings.Join(list, "|")
}

func parse[T fmt.Stringer](all []T, word string) (none T, err error) {
	for _, v := range all {
		if v.String() == word {
			return v, nil
		}
	}
	return none, fmt.Errorf("%q is none of %s", word, words(all))
}

// Fault is something that happens to the cluster, and its end. Hosts are numbered from
// 1, as the processors on them are.
type Fault struct {
	Kind Kind
	At   time.Duration // time at which the fault begins, counted from the start of the fault schedule
	Last time.Duration // duration of the fault; if it is injected several times, from the first beginning to the last end
	// Hosts are the hosts that the fault hits. For a Sequencer fault, the host is filled in when the fault begins.
	// A Partition has no Hosts, but Groups that cover all hosts. With OneWay and Link, Others do not hear Hosts.
	Hosts   []int
	Others  []int
	Groups  [][]int
	On      int           // number of the network link that the fault hits, from 1; 0 = all links
	Percent float64       // percentage of packets that a Loss or LinkLoss fault drops
	Ahead   time.Duration // amount by which a Clock fault moves the wall clocks forward; negative = backward
	Delay   time.Duration // extra time that each disk sync takes during a Slow fault
	Times   int           // number of times that the fault is injected: 1, or more for Restarts and Flap
}

func (f *Fault) end() time.Duration { return f.At + f.Last }

// String describes the fault without its times.
func (f *Fault) String() string {
	list := func(hosts []int) string {
		return strings.Trim(strings.Join(strings.Fields(fmt.Sprint(hosts)), ","), "[]")
	}
	switch f.Kind {
	case Sequencer:
		if len(f.Hosts) == 0 {
			return "kill the sequencer"
		}
		return "kill the sequencer, host " + list(f.Hosts)
	case Restarts:
		return fmt.Sprintf("restart host %s, %d times", list(f.Hosts), f.Times)
	case Loss:
		return fmt.Sprintf("loss of %g %% at host %s", f.Percent, list(f.Hosts))
	case Partition:
		var groups []string
		for _, g := range f.Groups {
			groups = append(groups, list(g))
		}
		return "partition " + strings.Join(groups, " | ")
	case Power:
		return "power failure at all hosts"
	case Full:
		return "full disk at host " + list(f.Hosts)
	case Multicast:
		return "lost multicast of host " + list(f.Hosts)
	case OneWay, Link:
		return fmt.Sprintf("%v, host %s not heard by %s", f.Kind, list(f.Hosts), list(f.Others))
	case Clock:
		return fmt.Sprintf("clock of host %s %+d s", list(f.Hosts), f.Ahead/time.Second)
	case Hang:
		return "hanging disk at host " + list(f.Hosts)
	case Slow:
		return fmt.Sprintf("slow disk at host %s, %v a sync", list(f.Hosts), f.Delay)
	case Forget:
		return "power failure at host " + list(f.Hosts)
	case Switch:
		return fmt.Sprint("dead switch of link ", f.On)
	case Cable, IfDown, Flap:
		return fmt.Sprintf("%v host %s, link %d", f.Kind, list(f.Hosts), f.On)
	case LinkLoss, LinkOneWay, LinkMulticast:
		all := *f
		all.Kind = f.Kind.onAllLinks()
		return fmt.Sprintf("%v, link %d", &all, f.On)
	}
	return fmt.Sprintf("%v host %s", f.Kind, list(f.Hosts))
}

// Schedule draws the faults that o asks for, in the order in which they begin. All have
// ended o.Rest before o.Duration.
func Schedule(o *Options) (all []Fault) {
	chance := rand.New(rand.NewPCG(o.Seed, 0))
	usable := make([]time.Duration, o.Links)
	for at := o.Rest; len(o.Faults) > 0; {
		f := draw(chance, o.Faults[chance.IntN(len(o.Faults))], o.Hosts)
		f.At = at
		if f.end() > o.Duration-o.Rest {
			break
		}
		if f.Kind.OfOneLink() {
			chooseLink(chance, &f, usable)
		}
		all = append(all, f)
		if at = f.end() + o.Rest; o.Overlap {
			at = f.At + between(chance, 0, f.Last+o.Rest)
		}
	}
	slices.SortStableFunc(all, func(a, b Fault) int { return cmp.Compare(a.At, b.At) })
	return all
}

// draw makes a fault of a kind among 2 or more hosts.
func draw(chance *rand.Rand, k Kind, hosts int) Fault {
	f := Fault{Kind: k, Last: between(chance, kinds[k].min, kinds[k].max), Times: 1}
	shuffled := chance.Perm(hosts)
	for i := range shuffled {
		shuffled[i]++
	}
	sorted := func(hosts []int) []int { return slices.Sorted(slices.Values(hosts)) }
	some := 1 + chance.IntN(hosts-1) // number of hosts on one side of the fault: at least one, and not all
	switch k.onAllLinks() {
	case Kill, Leave, Pause, Down, Full, Hang, Forget, Cable, IfDown:
		f.Hosts = shuffled[:1]
	case Flap:
		f.Hosts, f.Times = shuffled[:1], int(f.Last/flapTime+1)/2
		f.Last = time.Duration(2*f.Times-1) * flapTime
	case Link:
		f.Hosts, f.Others = shuffled[:1], shuffled[1:2]
	case Clock:
		f.Hosts = sorted(shuffled[:1+chance.IntN(hosts)])
		f.Ahead = []time.Duration{time.Duration(1+chance.IntN(10)) * time.Second, time.Hour, 24 * time.Hour}[chance.IntN(3)]
		if chance.IntN(2) == 0 {
			f.Ahead = -f.Ahead
		}
	case Slow:
		f.Hosts, f.Delay = shuffled[:1], between(chance, 5*time.Millisecond, 500*time.Millisecond)
	case Restarts:
		f.Hosts, f.Times = shuffled[:1], 2+chance.IntN(4)
	case Loss:
		f.Hosts, f.Percent = sorted(shuffled[:1+chance.IntN(hosts)]), []float64{1, 5, 20}[chance.IntN(3)]
	case OneWay:
		f.Hosts, f.Others = sorted(shuffled[:some]), sorted(shuffled[some:])
	case Multicast:
		f.Hosts = sorted(shuffled[:1+chance.IntN(hosts)])
	case Partition:
		f.Groups = [][]int{sorted(shuffled[:some]), sorted(shuffled[some:])}
		if second := f.Groups[1]; len(second) > 1 && chance.IntN(3) == 0 {
			f.Groups = append(f.Groups[:1], second[:1], second[1:])
		}
	}
	return f
}

// between returns a time from min to max, in whole milliseconds.
func between(chance *rand.Rand, min, max time.Duration) time.Duration {
	return min + time.Duration(chance.Int64N(int64(max-min)/1e6+1))*time.Millisecond
}

// step is a moment at which a fault begins or ends, once or several times.
type step struct {
	at              time.Duration // time of the step, counted from the start of the fault schedule
	fault           int           // index of the fault in the schedule
	begins          bool          // whether the step begins the fault; otherwise it ends the fault
	isFirst, isLast bool
}

// steps returns the steps of all faults in their order. A fault that happens several
// times lasts as long each time as it rests between.
func steps(faults []Fault) (all []step) {
	for i := range faults {
		f := &faults[i]
		last := 2*f.Times - 1
		for n := 0; n <= last; n++ {
			all = append(all, step{f.At + f.Last*time.Duration(n)/time.Duration(last), i, n%2 == 0, n == 0, n == last})
		}
	}
	slices.SortStableFunc(all, func(a, b step) int { return cmp.Compare(a.at, b.at) })
	return all
}
