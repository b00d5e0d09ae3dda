package differential

import (
	"fmt"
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

// Settings of the section totem. With hold, an idle Corosync passes its token on well within inFlightTime.
const (
	// With knet, Corosync gives up a link that works in one direction only. With udpu, it would form ring after ring.
	usualTotem = "transport: knet\ntoken: 3000\ntoken_coefficient: 0\nhold: 50"
	// A short cut stays shorter than this failure timeout on a busy machine. Corosync repeats a lost token twice a second.
	patientTotem = "transport: udpu\ntoken: 60000\ntoken_retransmits_before_loss_const: 120\nhold: 50"
)

// A fault separates the victim from the other hosts, makes requests meanwhile, and lets the victim return.
type fault struct {
	name  string
	totem string
	play  func(*partition)
	// prepare runs before the trace begins. It may be nil.
	prepare func(*partition)
	// stops is set if the victim's daemon is stopped. A Corosync that resumes may find an old token in its socket, and
	// then commits the word "cut" alone. So that word is not compared, but Stampede must not commit it alone.
	stops bool
	// unaware is set if the victim can merge before it has a result of its own. Stampede then says "not quorate" only if
	// messages were in flight, and Corosync by chance, so the victim's notifications are not compared.
	unaware bool
	// hasDevice is set if the cluster is two hosts and a quorum device, in place of three hosts.
	hasDevice bool
}

var faults = []fault{
	{name: "cut", totem: usualTotem, play: func(p *partition) { playCut(p, lab.Between(p.sides())) }},
	{name: "mute", totem: usualTotem, play: func(p *partition) { playCut(p, lab.OneWay(p.sides())) }},
	{name: "deaf", totem: usualTotem, play: func(p *partition) {
		minority, majority := p.sides()
		playCut(p, lab.OneWay(majority, minority))
	}},
	{name: "short cut", totem: patientTotem, play: playShortCut},
	{name: "stop", totem: usualTotem, play: playStop, stops: true, unaware: true},
	{name: "stop and cut", totem: usualTotem, play: playStopAndCut, stops: true},
	{name: "cut and freeze", totem: usualTotem, play: playCutAndFreeze, unaware: true},
	{name: "cut ends before the device answers", totem: usualTotem, prepare: startDevices, play: playOutage, unaware: true, hasDevice: true},
	{name: "join and leave", totem: usualTotem, prepare: addSecondWriters, play: playJoinAndLeave},
}

func playCut(p *partition, cuts []lab.Cut) {
	p.cut(cuts)
	p.write("cut")
	awaitMajority(p)
	awaitMinority(p)
	writeApartAndHeal(p)
}

func awaitMajority(p *partition) {
	p.awaitGroup(p.survivor, p.witness)
	p.awaitQuorum("yes", p.survivor, p.witness)
	p.awaitWord("cut", p.survivor, p.survivor, p.witness)
}

func awaitMinority(p *partition) {
	p.awaitGroup(p.victim)
	p.awaitQuorum("no", p.victim)
	p.awaitWord("cut", p.victim, p.victim)
}

// awaitMerge waits until the victim has seen the others return. Its group and quorum alone do not show that if it has yet to
// notice the cut.
func awaitMerge(p *partition) {
	p.await("the return of the others", []*writer{p.victim}, func(events []event) bool {
		return last(events[p.skipped[p.victim]:], "group").joined != ""
	})
}

// writeApartAndHeal has both sides write while they know of the cut. When the victim has that word, it has also read
// all that it has sent with the old quorum, so it cannot take the quorum after the merge for that of those messages.
func writeApartAndHeal(p *partition) {
	p.write("apart")
	p.awaitWord("apart", p.victim, p.victim)
	p.awaitWord("apart", p.survivor, p.survivor, p.witness)
	p.heal()
}

// playShortCut heals a cut before any host is excluded.
func playShortCut(p *partition) {
	p.cut(lab.Between(p.sides()))
	p.write("cut")
	time.Sleep(inFlightTime) // gives the messages time to return, which they must not
	for _, w := range p.writers {
		if slices.ContainsFunc(w.events(p.names), func(e event) bool { return e.word == "cut" }) {
			panic(disturbance(fmt.Sprintf("writer %s gets a message while a member is cut off:\n%s", w.name, p.trace().outcome())))
		}
	}
	p.heal()
}

// stopUntilExcluded stops the victim's daemon, but not its writer, until the others have gone on. The witness pauses
// just before, so that its answer to a flood, or Corosync's token, waits in the socket of the stopped daemon.
func stopUntilExcluded(p *partition) {
	const pause = 100 * time.Millisecond
	p.signal(p.witness, syscall.SIGSTOP)
	time.Sleep(pause)
	p.signal(p.victim, syscall.SIGSTOP)
	time.Sleep(pause) // a signal takes effect later
	p.signal(p.witness, syscall.SIGCONT)
	time.Sleep(inFlightTime)
	p.write("cut")
	awaitMajority(p)
}

func playStop(p *partition) {
	stopUntilExcluded(p)
	p.signal(p.victim, syscall.SIGCONT)
	awaitMerge(p)
}

// playCutAndFreeze freezes a host that has not noticed a cut yet, and lets it return to a whole network. Its writer resumes
// last, and finds the result of the merge beside the messages that were in flight.
func playCutAndFreeze(p *partition) {
	p.cut(lab.Between(p.sides()))
	p.signal(p.victim, syscall.SIGSTOP)
	testenv.Must(p.t, p.victim.process.Signal(syscall.SIGSTOP))
	p.survivor.tell("write cut")
	awaitMajority(p)
	p.heal()
	p.signal(p.victim, syscall.SIGCONT)
	p.await("the return of the victim", []*writer{p.survivor}, func(events []event) bool { return last(events, "group").joined != "" })
	time.Sleep(inFlightTime)
	testenv.Must(p.t, p.victim.process.Signal(syscall.SIGCONT))
	awaitMerge(p)
}

// startDevices starts quorum devices that answer only for the rings of the survivor.
func startDevices(p *partition) {
	for _, h := range p.Hosts {
		h.Spawn(p.device, strconv.Itoa(p.survivor.host))
	}
	for _, h := range p.Hosts {
		rig.Until(p.t, "the device votes at "+h.Name, func() bool {
			status, _ := h.Output("corosync-quorumtool", "-s")
			return strings.Contains(strings.Join(strings.Fields(status), " "), "Total votes: 3")
		})
	}
}

// playOutage heals a cut when the survivor has gone on with the vote of its device, while the victim still waits for an answer.
func playOutage(p *partition) {
	p.cut(lab.Between(p.sides()))
	p.survivor.tell("write cut")
	awaitMajority(p)
	p.heal()
	awaitMerge(p)
}

// playStopAndCut resumes a daemon that then finds itself alone.
func playStopAndCut(p *partition) {
	stopUntilExcluded(p)
	p.cut(lab.Between(p.sides()))
	p.signal(p.victim, syscall.SIGCONT)
	awaitMinority(p)
	writeApartAndHeal(p)
}

// addSecondWriters starts a writer outside the group beside the victim, and one in the group beside the survivor.
func addSecondWriters(p *partition) {
	member := p.addWriter(p.survivor.host, p.survivor.name+"b")
	member.tell("join")
	p.awaitGroup(p.writers...)
	p.addWriter(p.victim.host, p.victim.name+"b")
	p.awaitQuorum("yes", p.writers...)
}

// playJoinAndLeave has a writer join the minority just after a cut, while another leaves the majority.
func playJoinAndLeave(p *partition) {
	leaver, joiner := p.writers[3], p.writers[4]
	p.cut(lab.Between(p.sides()))
	leaver.tell("leave")
	joiner.tell("join")
	p.awaitGroup(p.survivor, p.witness)
	p.awaitGroup(p.victim, joiner)
	p.awaitQuorum("yes", p.survivor, p.witness, leaver)
	p.awaitQuorum("no", p.victim, joiner)
	p.await("its own leave", []*writer{leaver}, func(events []event) bool { return last(events, "group").left == leaver.name })
	p.members = append(p.members, joiner)
	writeApartAndHeal(p)
}

func (f fault) hosts() int {
	if f.hasDevice {
		return 2
	}
	return 3
}

// A scenario is a fault at one host.
type scenario struct {
	fault
	floods bool // whether the victim and the survivor never pause
}

// run plays the scenario on a new cluster, until all hosts have merged. It asks for the victim when the cluster has formed.
func (s scenario) run(t *testing.T, built programs, layer rig.Layer, victim func(*partition) int) (p *partition, why disturbance) {
	p = &partition{t: t, programs: built, names: map[string]string{}, skipped: map[*writer]int{}}
	p.Cluster = rig.New(t, rig.Options{Lab: rig.Lab(t, s.hosts(), 1), Layer: layer})
	defer p.end()
	defer catchDisturbance(&why)
	p.start(s.fault)
	p.chooseVictim(victim(p))
	if s.prepare != nil {
		s.prepare(p)
	}
	p.beginTrace()

	exchange := func(word string) {
		p.write(word)
		p.awaitWord(word, p.victim, p.members...)
		p.awaitWord(word, p.survivor, p.members...)
	}
	if s.floods {
		p.victim.tell("flood")
		p.survivor.tell("flood")
	}
	exchange("before")
	s.play(p)
	p.awaitGroup(p.members...)
	p.awaitQuorum("yes", p.writers...)
	p.victim.tell("rest")
	p.survivor.tell("rest")
	exchange("merged")
	p.result = p.trace()
	return p, ""
}

// outcome returns the outcome of a play, without what the fault leaves to chance.
func (s scenario) outcome(p *partition) string {
	tr := trace{}
	for name, events := range p.result {
		if p.Layer.IsCorosync() {
			events = withoutGroupAfterLeave(name, events)
		} else if s.floods {
			events = withoutDoubtAfterLoss(events, s.hosts())
		}
		tr[name] = slices.DeleteFunc(slices.Clone(events), func(e event) bool {
			isStoppedWord := s.stops && e.sender == p.victim.name && e.word == "cut"
			isOptionalNews := s.unaware && name == p.victim.name && e.kind == "quorum"
			return isStoppedWord || isOptionalNews
		})
	}
	return tr.outcome()
}

// withoutGroupAfterLeave removes the messages and changes that follow a writer's own leave. Corosync 3.1.7 goes on
// delivering them, and Stampede must not.
func withoutGroupAfterLeave(name string, events []event) (kept []event) {
	hasLeft := false
	for _, e := range events {
		if !hasLeft || e.kind == "quorum" {
			kept = append(kept, e)
		}
		hasLeft = hasLeft || e.left == name
	}
	return kept
}

// withoutDoubtAfterLoss removes a "not quorate" for the ring of all hosts if the writer was not quorate before. Unlike Corosync,
// Stampede says that if a message of the losing side is in flight at the merge, which a flood leaves to chance. Such a
// notification after "quorate" stays, because it would be needless.
func withoutDoubtAfterLoss(events []event, hosts int) (kept []event) {
	hasLost := false
	for _, e := range events {
		if e.kind == "quorum" {
			members, lost := strings.CutPrefix(e.quorum, "no ")
			if hasLost && lost && len(strings.Fields(members)) == hosts {
				continue
			}
			hasLost = lost
		}
		kept = append(kept, e)
	}
	return kept
}

// check checks all messages of a play on Stampede, including those that the outcome leaves out.
func (s scenario) check(t *testing.T, p *partition) {
	tr := p.result
	for _, name := range tr.names() {
		alone := tr.committedAlone(name, p.survivor.name, p.witness.name)
		if len(alone) > 0 {
			t.Errorf("writer %s has committed %d messages that the majority lacks, from %v to %v", name, len(alone), alone[0], alone[len(alone)-1])
		}
		if err := tr.checkOwnOrder(name); err != nil {
			t.Error(err)
		}
		if !tr.agreesWhileQuorate(name, p.witness.name) {
			t.Errorf("while it is quorate, writer %s gets messages in another order than writer %s", name, p.witness.name)
		}
	}
	if err := tr.checkTogether(p.survivor.name, p.witness.name); err != nil {
		t.Error(err)
	}
}

// compare plays the scenario once on Stampede, where the victim comes the given number of places after the sequencer.
// The outcome must be one that Corosync has, too. Corosync gets several tries, because chance decides where its token is.
func (s scenario) compare(t *testing.T, built programs, corosync, stampede rig.Layer, place int) {
	ours, problem := s.run(t, built, stampede, func(p *partition) int { return (p.sequencer()+place-1)%s.hosts() + 1 })
	if problem != "" {
		t.Fatalf("on Stampede, %s", problem)
	}
	outcome := s.outcome(ours)
	s.check(t, ours)
	if t.Failed() {
		t.Fatalf("host %d is the victim. On Stampede:\n%s", ours.victim.host, outcome)
	}

	const tries = 5
	for try := 1; try <= tries; try++ {
		theirs, problem := s.run(t, built, corosync, func(*partition) int { return ours.victim.host })
		if problem == "" {
			if s.outcome(theirs) == outcome {
				return
			}
			problem = disturbance("the outcome differs:\n" + s.outcome(theirs))
		}
		testenv.LogFailedTry(t, try, tries, "on Corosync, "+problem)
	}
	t.Errorf("host %d is the victim, and no play on Corosync ends as on Stampede:\n%s", ours.victim.host, outcome)
}

func TestWritersCommitWhatTheyWouldOnCorosync(t *testing.T) {
	testenv.Long(t)
	testenv.NeedRoot(t)
	corosync, stampede := rig.Corosync(t), rig.AsCorosync(rig.Program(t), rig.Libraries(t))
	built := programs{writer: rig.Scratch("writer"), device: rig.Scratch("device")}
	rig.Build(t, "gcc", "-Wall", "-Wextra", "-Werror", "-o", built.writer, "testdata/writer.c", "-lcpg", "-lquorum")
	rig.Build(t, "gcc", "-Wall", "-Wextra", "-Werror", "-o", built.device, "testdata/device.c", "-lvotequorum")
	for _, f := range faults {
		for place, victim := range []string{"sequencer", "second host", "third host"}[:f.hosts()] {
			for _, load := range []string{"lone", "flood"} {
				t.Run(f.name+"/"+victim+"/"+load, func(t *testing.T) {
					t.Parallel()
					scenario{f, load == "flood"}.compare(t, built, corosync, stampede, place)
				})
			}
		}
	}
}
