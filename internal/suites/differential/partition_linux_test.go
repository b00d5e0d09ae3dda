package differential

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"stampede/internal/lab"
	"stampede/internal/testkit/rig"
	"stampede/internal/testkit/testenv"
)

// programs are the paths of the programs of testdata/writer.c and testdata/device.c.
type programs struct{ writer, device string }

// A partition is a cluster of two or three hosts with a writer on each, in which one host, the victim, is separated from the others.
type partition struct {
	*rig.Cluster
	programs
	t *testing.T

	writers []*writer         // those of the hosts in their order, and then any further ones
	members []*writer         // those that are in the group when all hosts are together
	names   map[string]string // of the writers, by process id
	skipped map[*writer]int   // number of events before the trace begins

	victim   *writer
	survivor *writer // stays in the majority, and writes
	witness  *writer // stays in the majority, and only reads; with two hosts, it is the survivor

	result trace // taken before the daemons are killed, which makes the writers fail
}

// start starts the daemons and writers, and returns when they are all together.
func (p *partition) start(f fault) {
	avoidARP(p.t, p.Lab)
	var quorum, nodes string
	if f.hasDevice {
		quorum = "device {\nmodel: net\nvotes: 1\n}"
	}
	for _, h := range p.Hosts {
		nodes += rig.CorosyncNode(h.ID, "ring0_addr: %v", h.IPv4)
	}
	p.Configure(rig.CorosyncConf("cluster_name: differential\nsecauth: off\n"+f.totem, quorum, nodes))
	p.StartDaemons()
	for _, h := range p.Hosts {
		p.addWriter(h.ID, strconv.Itoa(h.ID))
	}
	p.awaitQuorum("yes", p.writers...)
	for _, w := range p.writers {
		w.tell("join")
	}
	p.members = slices.Clone(p.writers)
	p.awaitGroup(p.members...)
}

func (p *partition) addWriter(host int, name string) *writer {
	w := startWriter(p.t, p.programs.writer, p.Hosts[host-1], name)
	p.writers = append(p.writers, w)
	p.names[w.pid] = name
	return w
}

// end kills the daemons and the writers.
func (p *partition) end() {
	for _, h := range p.Hosts {
		h.PowerOff()
	}
	for _, w := range p.writers {
		<-w.ended
	}
}

var sequencerRow = regexp.MustCompile(`(?m)^(\d+) .*sequencer`)

// sequencer returns the id of the host that orders the messages of Stampede.
func (p *partition) sequencer() int {
	status, err := p.Hosts[0].Output(p.Layer.Daemon[0], "status")
	testenv.Must(p.t, err)
	row := sequencerRow.FindStringSubmatch(status)
	if row == nil {
		p.t.Fatalf("the status names no sequencer:\n%s", status)
	}
	id, _ := strconv.Atoi(row[1])
	return id
}

func (p *partition) chooseVictim(host int) {
	p.victim = p.writers[host-1]
	others := slices.Concat(p.writers[host:], p.writers[:host-1])
	p.survivor = others[0]
	p.witness = others[len(others)-1]
}

// beginTrace omits the events so far from the trace, because they depend on the order in which the hosts have started.
func (p *partition) beginTrace() {
	for _, w := range p.writers {
		p.skipped[w] = len(w.events(p.names))
	}
}

func (p *partition) trace() trace {
	tr := trace{}
	for _, w := range p.writers {
		events := w.events(p.names)
		begin := p.skipped[w]
		if begin > 0 { // a repetition of the last notification is no news
			tr[w.name] = []event{{kind: "quorum", quorum: events[begin-1].quorum}}
		}
		tr[w.name] = append(tr[w.name], events[begin:]...)
	}
	return tr
}

// inFlightTime bounds, with a wide margin, how long after a fault a request can still be sent in the old ring. Corosync
// passes its token on within the setting hold, and Stampede trusts a roll call for 20 ms. A longer wait does no harm.
const inFlightTime = 500 * time.Millisecond

// cut makes cuts, and returns when requests can no longer be in flight.
func (p *partition) cut(cuts []lab.Cut) {
	testenv.Must(p.t, p.Lab.Cut(p.t.Context(), cuts...))
	time.Sleep(inFlightTime)
}

// sides returns the hosts of the victim and of the majority.
func (p *partition) sides() (minority, majority []int) {
	return []int{p.victim.host}, slices.Compact([]int{p.survivor.host, p.witness.host})
}

func (p *partition) heal() { testenv.Must(p.t, p.Lab.Heal(p.t.Context())) }

// signal sends a signal to the daemon of a writer.
func (p *partition) signal(w *writer, s syscall.Signal) {
	testenv.Must(p.t, p.Hosts[w.host-1].Daemon.Signal(s))
}

// write makes the victim and the survivor send a word.
func (p *partition) write(word string) {
	p.victim.tell("write " + word)
	p.survivor.tell("write " + word)
}

// await waits until the events of each of the writers satisfy a condition.
func (p *partition) await(what string, writers []*writer, holds func([]event) bool) {
	for _, w := range writers {
		if err := rig.Poll(time.Minute, func() error {
			if !holds(w.events(p.names)) {
				return fmt.Errorf("writer %s waits in vain for %s", w.name, what)
			}
			return nil
		}); err != nil {
			panic(disturbance(fmt.Sprintf("%v:\n%s", err, p.trace().outcome())))
		}
	}
}

// awaitWord waits until the readers have a word from a sender.
func (p *partition) awaitWord(word string, sender *writer, readers ...*writer) {
	p.await(fmt.Sprintf("%q from %s", word, sender.name), readers, func(events []event) bool {
		return slices.ContainsFunc(events, func(e event) bool { return e.word == word && e.sender == sender.name })
	})
}

// awaitGroup waits until the writers know that they are the members of the group.
func (p *partition) awaitGroup(writers ...*writer) {
	var names []string
	for _, w := range writers {
		names = append(names, w.name)
	}
	members := sortedList(strings.Join(slices.Compact(names), ","), nil)
	p.await("the group ["+members+"]", writers, func(events []event) bool { return last(events, "group").members == members })
}

// awaitQuorum waits until the writers know that their hosts form a ring, and whether it is quorate: "yes" or "no".
func (p *partition) awaitQuorum(quorate string, writers ...*writer) {
	var hosts []int
	for _, w := range writers {
		hosts = append(hosts, w.host)
	}
	slices.Sort(hosts)
	quorum := fmt.Sprint(quorate, " ", slices.Compact(hosts))
	p.await("the quorum "+quorum, writers, func(events []event) bool { return last(events, "quorum").quorum == quorum })
}

// last returns the last event of a kind, or the zero value.
func last(events []event, kind string) event {
	for _, e := range slices.Backward(events) {
		if e.kind == kind {
			return e
		}
	}
	return event{}
}
