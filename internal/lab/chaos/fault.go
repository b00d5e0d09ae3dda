package chaos

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"stampede/internal/lab"
)

// Kind is a kind of fault. docs/lab.md shows the comments of the constants.
type Kind uint8

const (
	Kill      Kind = iota // SIGKILL to a processor, which then starts again
	Sequencer             // the same, to the lowest id of the largest configuration
	Leave                 // SIGTERM: a processor leaves, and then starts again
	Restarts              // a processor is killed and started 2 to 5 times in a row
	Pause                 // SIGSTOP to a processor, and then SIGCONT
	Down                  // a host's interface goes down and loses its routes
	Loss                  // some hosts lose 1, 5 or 20 % of what arrives
	Partition             // two or three groups of hosts do not reach each other
	OneWay                // some hosts do not hear some others, who hear them
	Multicast             // the switch loses the multicast of some hosts
	Power                 // SIGKILL to all processors, and their disks lose what was not synced
	Link                  // one host does not hear one other, who hears it
	Clock                 // a host's wall clock jumps either way, by 1 to 10 s or an hour
	Full                  // a replica's disk is full; it and its processor end, and then start again
	Hang                  // each change and sync of a disk waits
	Slow                  // each sync of a disk takes 5 to 500 ms longer
	Forget                // the same as power, at one host
)

// kinds has the word of each kind, the word for its end, and how long it lasts: from a
// time that is too short to be noticed to several times what it takes to be detected.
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

// Default returns the kinds of faults that are possible on this machine.
func Default(service bool) []Kind {
	return slices.DeleteFunc(Kinds(), func(k Kind) bool { return k.NeedsService() && !service || k == Clock && !lab.HasClock })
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
	At   time.Duration // since the faults began
	Last time.Duration // from its beginning to its end
	// Hosts are the hosts to which it happens. A Sequencer has one when it has happened.
	// A Partition has none but Groups of all hosts. With OneWay and Link, Others do not hear Hosts.
	Hosts   []int
	Others  []int
	Groups  [][]int
	Percent float64       // of Loss
	Ahead   time.Duration // of Clock
	Delay   time.Duration // of Slow
	Times   int           // that it happens: 1, or more for Restarts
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
	}
	return fmt.Sprintf("%v host %s", f.Kind, list(f.Hosts))
}

// Schedule draws the faults that o asks for, in the order in which they begin. All have
// ended o.Rest before o.Duration.
func Schedule(o *Options) (all []Fault) {
	chance := rand.New(rand.NewPCG(o.Seed, 0))
	for at := o.Rest; len(o.Faults) > 0; {
		f := draw(chance, o.Faults[chance.IntN(len(o.Faults))], o.Hosts)
		f.At = at
		if f.end() > o.Duration-o.Rest {
			break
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
	some := 1 + chance.IntN(hosts-1) // of them, and not all
	switch k {
	case Kill, Leave, Pause, Down, Full, Hang, Forget:
		f.Hosts = shuffled[:1]
	case Link:
		f.Hosts, f.Others = shuffled[:1], shuffled[1:2]
	case Clock:
		f.Hosts, f.Ahead = shuffled[:1], time.Hour
		if chance.IntN(2) == 0 {
			f.Ahead = time.Duration(1+chance.IntN(10)) * time.Second
		}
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
	at              time.Duration // since the faults began
	fault           int           // of the schedule
	begins          bool          // or ends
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

// disturbances are what keeps a host from taking part although its processor runs.
type disturbances struct {
	paused      *process     // the life that is stopped, or nil
	downs       int          // number of faults that hold the interface down
	loss        float64      // percent, as it is set
	startWhenUp bool         // a processor is to be started when the interface is up
	full        atomic.Int32 // number of faults that keep the disk full; the processor may end by itself then
	absences    []absence
}

// absence is a time in which a host could not take part, though it lived.
type absence struct{ from, to int64 } // wall clock, ns; to is 0 while it lasts

// note updates absences. It is called after every change.
func (h *disturbances) note(now int64) {
	last := len(h.absences) - 1
	lasts := last >= 0 && h.absences[last].to == 0
	switch absent := h.paused != nil || h.downs > 0; {
	case absent && !lasts:
		h.absences = append(h.absences, absence{from: now})
	case !absent && lasts:
		h.absences[last].to = now
	}
}

// step makes a fault begin or end. Where another fault has left nothing to do, because
// the processor is dead already, it does nothing.
func (c *cluster) step(ctx context.Context, f *Fault, begins bool) (err error) {
	if f.Kind == Sequencer && begins {
		id, err := c.sequencer()
		if err != nil || id == 0 {
			return err
		}
		f.Hosts = []int{id}
	}
	var h *host
	if len(f.Hosts) > 0 {
		h = c.hosts[f.Hosts[0]]
	}
	switch f.Kind {
	case Power:
		for _, h := range c.hosts[1:] {
			if begins {
				err = errors.Join(err, c.cutPower(h))
			} else {
				err = errors.Join(err, c.restart(h))
			}
		}
	case Kill, Sequencer, Restarts, Forget, Leave:
		switch {
		case h == nil: // there was no sequencer
		case !begins:
			err = c.restart(h)
		case f.Kind == Forget:
			err = c.cutPower(h)
		case f.Kind != Leave:
			err = c.kill(h)
		case h.run != nil && h.paused == nil && h.full.Load() == 0 && !c.disturbed(h, Hang): // otherwise it may not be able to leave
			err = h.leave()
		}
	case Pause:
		err = h.pause(begins)
	case Down:
		err = c.setDown(ctx, h, begins)
	case Full:
		err = c.setFull(h, begins)
	case Hang, Slow, Clock:
		if begins && f.Kind == Hang {
			err = h.awaitLeave() // it would wait for the disk
		}
		c.setPresent(f, begins)
		c.applyToHost(h)
	default:
		c.setPresent(f, begins)
		err = c.applyToNetwork(ctx)
	}
	if err != nil {
		return fmt.Errorf("%v: %w", f, err)
	}
	return nil
}

func (c *cluster) setPresent(f *Fault, present bool) {
	if present {
		c.present = append(c.present, f)
	} else {
		c.present = slices.DeleteFunc(c.present, func(other *Fault) bool { return other == f })
	}
}

func (c *cluster) kill(h *host) error {
	err := h.kill()
	h.startWhenUp, h.paused = false, nil
	h.note(wallClock())
	return err
}

// cutPower kills the processor. If it has a disk with faults, its client is killed, too, and what was not synced is lost.
func (c *cluster) cutPower(h *host) (err error) {
	if h.disk != nil && h.run != nil {
		h.expectEnd()
		all := []*process{h.run}
		if h.client != nil {
			all = append(all, h.client)
		}
		for _, p := range all {
			err = errors.Join(err, p.Signal(os.Kill))
		}
		h.disk.Off()
		for _, p := range all {
			<-p.Ended()
		}
		h.disk.On()
		h.client = nil
	}
	return errors.Join(err, c.kill(h))
}

// restart starts a processor that is dead, or is leaving. While the interface is down it
// would refuse to start. It is started when the network is there, as on a machine that
// boots.
func (c *cluster) restart(h *host) error {
	if err := h.awaitLeave(); err != nil {
		return err
	}
	h.startWhenUp = h.run == nil && h.downs > 0
	if h.run != nil || h.startWhenUp {
		return nil
	}
	return c.start(h)
}

// pause stops the processor, or lets it continue.
func (h *host) pause(stop bool) error {
	p, signal := h.paused, syscall.SIGCONT
	if stop {
		if h.run == nil || h.run.expected.Load() { // one that is leaving is waited for
			return nil
		}
		p, signal = h.run, syscall.SIGSTOP
		h.paused = p
	} else {
		h.paused = nil
	}
	h.note(wallClock())
	if p == nil {
		return nil
	}
	return p.Signal(signal)
}

// setDown takes the interface down, or up when no fault holds it down any more. A processor that is starting may not have
// its sockets yet, and would refuse to start. So it is killed, and started again when the network is there.
func (c *cluster) setDown(ctx context.Context, h *host, down bool) (err error) {
	if down {
		h.downs++
		h.note(wallClock())
		if h.run != nil && !h.traced() {
			err = c.kill(h)
			h.startWhenUp = true
		}
		if h.downs == 1 {
			err = errors.Join(err, h.labHost.Down(ctx))
		}
		return err
	}
	if h.downs--; h.downs > 0 {
		return nil
	}
	err = h.labHost.Up(ctx)
	h.note(wallClock())
	if err == nil && h.startWhenUp {
		err = c.restart(h)
	}
	return err
}

// setFull makes the disk of a host full, or makes room again when no fault keeps it full any more. A replica that cannot write
// ends, and its program with it. So the processor is then started again.
func (c *cluster) setFull(h *host, full bool) error {
	if full {
		if err := h.awaitLeave(); err != nil { // on a full disk it could end in another way
			return err
		}
		h.full.Add(1)
		h.disk.SetFull(true)
		return nil
	}
	if h.full.Load() > 1 {
		h.full.Add(-1)
		return nil
	}
	var crash error
	if h.run != nil && h.run.crashed() {
		crash = failure{h.run.Death()}
	}
	err := errors.Join(crash, c.kill(h))
	h.disk.SetFull(false)
	h.full.Add(-1)
	if err == nil {
		err = c.restart(h)
	}
	return err
}

// disturbed reports whether a fault of a kind is present at a host.
func (c *cluster) disturbed(h *host, k Kind) bool {
	return slices.ContainsFunc(c.present, func(f *Fault) bool { return f.Kind == k && f.Hosts[0] == h.id })
}

// clockAhead returns how far the clock of a host is ahead.
func (c *cluster) clockAhead(h *host) (ahead time.Duration) {
	for _, f := range c.present {
		if f.Kind == Clock && f.Hosts[0] == h.id {
			ahead += f.Ahead
		}
	}
	return ahead
}

// applyToHost makes the disk and the clock of a host what the present faults make of them together.
func (c *cluster) applyToHost(h *host) {
	if h.clock != nil {
		h.clock.Set(c.clockAhead(h))
	}
	if h.disk != nil {
		var delay time.Duration
		for _, f := range c.present {
			if f.Kind == Slow && f.Hosts[0] == h.id {
				delay = max(delay, f.Delay)
			}
		}
		h.disk.SetDelay(delay)
		h.disk.SetHangs(c.disturbed(h, Hang))
	}
}

// applyToNetwork makes the network what the present faults make of it together.
func (c *cluster) applyToNetwork(ctx context.Context) error {
	cuts, losses := network(c.present, len(c.hosts))
	for _, h := range c.hosts[1:] {
		if h.loss != losses[h.id] {
			if err := h.labHost.Loss(ctx, losses[h.id]); err != nil {
				return err
			}
			h.loss = losses[h.id]
		}
	}
	return c.lab.Cut(ctx, cuts...)
}

// network returns what faults do to the network together. Of several losses at a host,
// in percent, the worst counts.
func network(faults []*Fault, hosts int) (cuts []lab.Cut, losses []float64) {
	losses = make([]float64, hosts)
	var all []int
	for id := 1; id < hosts; id++ {
		all = append(all, id)
	}
	for _, f := range faults {
		cuts = append(cuts, lab.Between(f.Groups...)...)
		cuts = append(cuts, lab.OneWay(f.Hosts, f.Others)...)
		switch f.Kind {
		case Loss:
			for _, id := range f.Hosts {
				losses[id] = max(losses[id], f.Percent)
			}
		case Multicast:
			for _, cut := range lab.OneWay(f.Hosts, all) {
				cut.Multicast = true
				cuts = append(cuts, cut)
			}
		}
	}
	return cuts, losses
}

// endFaults ends all faults and starts the processors that are dead.
func (c *cluster) endFaults(ctx context.Context) error {
	c.present = nil
	if err := c.applyToNetwork(ctx); err != nil {
		return err
	}
	for _, h := range c.hosts[1:] {
		c.applyToHost(h)
		if err := h.pause(false); err != nil {
			return err
		}
		for h.downs > 0 {
			if err := c.setDown(ctx, h, false); err != nil {
				return err
			}
		}
		for h.full.Load() > 0 {
			if err := c.setFull(h, false); err != nil {
				return err
			}
		}
	}
	return c.startAll()
}
