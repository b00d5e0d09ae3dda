package situation

import (
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
)

// Draw returns the name of a random situation. Six of seven are ordinary: they have at most one fault.
func Draw(rng *rand.Rand) string {
	d := &drawing{Rand: rng, hosts: oneOf(rng, 2, 3, 3, 3, 3, 4, 5, 5, 5, 7), mbit: 1000, length: "3s"}
	if d.chance(10) {
		d.hosts = oneOf(rng, 6, 8, 9, 12, 16, 16, 24, 32)
		d.length = "1s"
	}
	d.unicast = d.chance(60)
	two := d.chance(20)
	if two {
		d.hosts = max(d.hosts, 5) // so that a majority is healthy
	}
	load := d.load()
	place := oneOf(rng, "sequencer", "sequencer", "follower", "follower", "follower")
	words := []string{load, d.condition(place)}
	if d.service && d.chance(40) {
		words[1] = d.serviceFault() + "/" + place
	}
	if two {
		words = append(words, d.condition("second"))
	}
	if d.hosts != defaults.hosts {
		words = append(words, fmt.Sprint(d.hosts))
	}
	if d.unicast {
		words = append(words, "unicast")
	}
	if d.chance(65) {
		words = append(words, d.word(oneOf(rng, "zones", "zones", "zones", "away"), 0.5, 5))
	}
	words = append(words, d.senders...)
	words = append(words, "link"+Format(d.mbit, 2), d.word("queue", 5, 200), d.length)
	return strings.Join(words, "/")
}

// A drawing holds those random choices for a situation on which later choices depend.
type drawing struct {
	*rand.Rand
	hosts    int
	unicast  bool
	mbit     float64
	length   string
	senders  []string // words for the guarantee and the busiest host
	replicas bool     // whether the hosts run replicas
	service  bool     // whether the load is one of serviceLoad
}

const (
	// minMbit is the slowest link. On slower ones, many floods that start together can change the membership; see
	// docs/tuning.md.
	minMbit = 20
	// maxHeavySenders is the most hosts in a cluster in which all hosts send much. Confirming a finding in a larger
	// cluster can take minutes.
	maxHeavySenders = 7
)

// load draws a load and the rate of the links. Together they keep most runs below a second of CPU time.
func (d *drawing) load() string {
	if d.chance(8) {
		return d.serviceLoad()
	}
	hosts := float64(d.hosts)
	kind := oneOf(d.Rand, "even", "even", "even", "sole", "busy", "busy", "busy", "varied", "bursts", "twobursts", "large",
		"steady", "steady", "flood", "flood", "soleflood", "floods", "allflood", "commands", "commands")
	if kind != "commands" && d.chance(40) {
		d.senders = append(d.senders, oneOf(d.Rand, "safe", "safe", "safe", "fifo", "unordered", "any"))
	}
	switch kind {
	case "sole", "busy", "bursts", "twobursts", "large", "flood", "soleflood":
		d.senders = append(d.senders, oneOf(d.Rand, "first", "last", "last"))
	}
	d.mbit = d.between(100, 10_000)
	switch kind {
	case "even":
		return d.count(kind, 20/hosts, 5000/hosts/hosts)
	case "sole":
		return d.count(kind, 100, 8000/hosts)
	case "busy":
		return d.count(kind, 20/hosts, 1000/hosts)
	case "varied":
		return d.count(kind, 50/hosts, 1500/hosts/hosts)
	case "commands":
		d.replicas = true
		d.hosts = min(max(d.hosts, 3), 7)
		return d.count(kind, 10, 150)
	case "bursts":
		d.mbit = d.between(minMbit, 1000)
		return d.count(kind, 200, 5000)
	case "large", "twobursts":
		d.mbit = d.between(minMbit, 1000)
		return d.count(kind, 30, 1000)
	case "steady":
		d.hosts = min(d.hosts, maxHeavySenders)
		hosts = float64(d.hosts)
		d.mbit = max(d.between(60, 300)/hosts, minMbit)
		if d.hosts <= 4 {
			d.length = "6s" // A member that cannot keep up holds the others back only when their history is full.
		}
		full := d.mbit * 1e6 / 8 / 1450 / hosts
		return d.count(kind, 0.2*full, 0.95*full)
	}
	d.hosts = max(d.hosts, 3) // A flood ends when its sender is alone.
	d.mbit = max(d.between(60, 250)/hosts, minMbit)
	if kind == "floods" || kind == "allflood" {
		d.hosts = min(d.hosts, maxHeavySenders)
	} else if d.unicast {
		d.mbit = d.between(30, 150) // The copies of one flood share a link, so more hosts cost no more.
	} else {
		d.hosts = min(d.hosts, 16)
	}
	if d.hosts == 3 && d.chance(10) {
		d.mbit = d.between(100, 1000)
		d.length = "500ms"
	}
	return kind
}

// serviceLoad is like load, but draws a load on a service, from callers that wait for their answers or from streams.
// Releases up to 0.7.0 cannot simulate these.
func (d *drawing) serviceLoad() string {
	d.service = true
	d.replicas = true
	d.hosts = min(max(d.hosts, 3), 5)
	d.senders = append(d.senders, oneOf(d.Rand, "first", "last"))
	if d.chance(50) { // The disks limit the rate of short commands, and so the cost of a run.
		d.mbit = d.between(100, 10_000)
		d.length = "1s"
		n := oneOf(d.Rand, 1, 64, 64, 1000)
		d.senders = append(d.senders, d.word("sync", max(0.5, float64(n)/50), 40))
		return fmt.Sprint(oneOf(d.Rand, "callers", "callers", "stream"), n)
	}
	d.mbit = d.between(minMbit, 50)
	size := d.between(4000, 100_000)
	d.senders = append(d.senders, "size"+Format(size, 2), d.word("sync", 0.5, 40))
	full := d.mbit * 1e6 / 8 / size
	return oneOf(d.Rand, "callers8", "stream64", "streams64", d.count("calls", 0.1*full, 0.4*full))
}

// serviceFault draws a fault of one replica.
func (d *drawing) serviceFault() string {
	if d.chance(30) {
		return d.word("slowdisk", 2, 20)
	}
	d.length = "6s"
	return d.word("returns", 400, 2000)
}

// condition draws a condition, and returns it with its place. The place is the given one, or now and then all hosts.
func (d *drawing) condition(place string) string {
	switch d.IntN(12) {
	case 0:
		return "none/all"
	case 1:
		return oneOf(d.Rand, d.word("loss", 0.1, 3), d.word("jitter", 0.2, 4), d.word("reorder", 1, 10), d.word("dropouts", 2, 30)) + "/all"
	case 2:
		if d.replicas { // A new service waits for all its founders, so none may be absent at first.
			return "leave/" + place
		}
		return oneOf(d.Rand, "leave", "join") + "/" + place
	}
	return d.fault() + "/" + place
}

// fault draws a fault of one host.
func (d *drawing) fault() string {
	kind := oneOf(d.Rand, "crash", "restart", "down", "pause", "outage", "cut", "pauses", "pauses", "stutter", "far", "jitter",
		"dropouts", "slowapp", "loss", "loss", "lossin", "lossout", "slowport", "policer", "downloads", "downloads", "uploads")
	switch kind {
	case "down", "pause", "outage", "cut":
		return d.word(kind, 20, 1000)
	case "pauses":
		return d.word(kind, 10, 250)
	case "stutter":
		return d.word(kind, 2, 25)
	case "far":
		return d.word(kind, 1, 40)
	case "jitter":
		return d.word(kind, 0.3, 5)
	case "dropouts":
		return d.word(kind, 5, 100)
	case "slowapp":
		return d.word(kind, 0.05, 0.5)
	case "loss", "lossin", "lossout":
		return d.word(kind, 2, 40)
	case "slowport", "policer":
		return d.word(kind, min(d.mbit, 200)/8, min(d.mbit, 200)/1.5)
	case "downloads", "uploads":
		d.mbit = min(d.mbit, 150) // TCP fills the link, so its rate decides the cost of a run.
		return d.count(kind, 1, 4)
	}
	return kind
}

// word returns the stem followed by its degree, which is a random number between least and most.
func (d *drawing) word(stem string, least, most float64) string {
	return stem + Format(d.between(least, most), 2)
}

// count is like word, for a degree that is a positive integer.
func (d *drawing) count(stem string, least, most float64) string {
	return stem + Format(max(math.Round(d.between(least, most)), 1), 2)
}

// between returns a random number from least to most whose logarithm is uniformly distributed.
func (d *drawing) between(least, most float64) float64 {
	return least * math.Pow(most/least, d.Float64())
}

func (d *drawing) chance(percent int) bool { return d.IntN(100) < percent }

func oneOf[T any](rng *rand.Rand, choices ...T) T { return choices[rng.IntN(len(choices))] }
