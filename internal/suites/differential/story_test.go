package differential

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"stampede/internal/testkit/rig"
	"stampede/internal/testkit/testenv"
)

// maxHosts is the highest nodeid in a story.
const maxHosts = 6

// story is a list of steps, with what a cluster has answered after each. The package comment has the steps.
type story struct {
	name  string
	steps []step
}

type step struct {
	text    string
	refused bool           // whether the step's command has failed
	differs bool           // whether this is the first step after which Stampede is known to answer otherwise
	answers map[int]string // what each running host shows afterwards; see status.String
}

func (s step) String() string {
	text := s.text
	if s.refused {
		text += " (refused)"
	}
	if s.differs {
		text += " (differs)"
	}
	hosts := slices.Sorted(maps.Keys(s.answers))
	for len(hosts) > 0 { // hosts with the same answer share a line
		answer, same := s.answers[hosts[0]], ""
		hosts = slices.DeleteFunc(hosts, func(h int) bool {
			if s.answers[h] == answer {
				same += strconv.Itoa(h)
			}
			return s.answers[h] == answer
		})
		text += "\n\t" + same + ": " + answer
	}
	return text
}

func (s story) String() string {
	text := "# " + s.name + "\n"
	for _, step := range s.steps {
		text += step.String() + "\n"
	}
	return text
}

// readStories reads a file in the format of story.String.
func readStories(t *testing.T, path string) (stories []story) {
	text, err := os.ReadFile(path)
	testenv.Must(t, err)
	for line := range strings.SplitSeq(string(text), "\n") {
		if name, ok := strings.CutPrefix(line, "# "); ok {
			stories = append(stories, story{name: name})
		} else if s := &stories[len(stories)-1]; strings.HasPrefix(line, "\t") {
			hosts, answer, _ := strings.Cut(line[1:], ": ")
			for _, h := range hosts {
				s.steps[len(s.steps)-1].answers[int(h-'0')] = answer
			}
		} else if line != "" {
			text, differs := strings.CutSuffix(line, " (differs)")
			text, refused := strings.CutSuffix(text, " (refused)")
			s.steps = append(s.steps, step{text, refused, differs, map[int]string{}})
		}
	}
	return stories
}

// status is what corosync-quorumtool -s shows.
type status struct {
	quorate                          bool
	expected, highest, total, needed int
	flags                            int // the bits VOTEQUORUM_INFO_*
	deviceVotes                      int
	members                          []member
}

type member struct{ id, votes, flags int }

// The bits VOTEQUORUM_INFO_* of a quorum device.
const deviceRegistered, deviceAlive = 1 << 6, 1 << 7

// String returns a line such as "yes 2/3 need 2 Quorate [1:1 2:1]": quorate, with two of three expected votes.
func (s status) String() string {
	text := fmt.Sprintf("%s %d/%d need %d ", map[bool]string{true: "yes", false: "no"}[s.quorate],
		s.total, s.expected, s.needed)
	if s.highest != s.expected {
		text += fmt.Sprintf("highest %d ", s.highest)
	}
	for bit, name := range []string{"2Node", "Quorate", "WaitForAll", "LastManStanding", "AutoTieBreaker"} {
		if s.flags>>bit&1 != 0 {
			text += name + " "
		}
	}
	var rows []string
	device := ""
	for _, m := range s.members {
		row := fmt.Sprintf("%d:%d", m.id, m.votes)
		for bit, letter := range "RAVM" { // registered, alive, votes, master wins
			if m.flags&(deviceRegistered<<bit) != 0 {
				row += string(letter)
				device = fmt.Sprint(" device ", s.deviceVotes)
			}
		}
		rows = append(rows, row)
	}
	return text + fmt.Sprint(rows) + device
}

// conf returns the corosync.conf for the words of a step file or reload. The serial number tells files apart.
func conf(words []string, serial int, token time.Duration) string {
	var nodes, settings string
	device := fmt.Sprintf("device {\nmodel: net\ntimeout: %d\n", 2*token.Milliseconds())
	for _, w := range words {
		if id, votes, ok := strings.Cut(w, ":"); ok {
			nodes += fmt.Sprintf("node {\nnodeid: %s\nname: host%[1]s\nring0_addr: 10.77.0.%[1]s\nquorum_votes: %s\n}\n",
				id, votes)
		} else if key, value, _ := strings.Cut(w, "="); key != "device" {
			settings += key + ": " + value + "\n"
		} else if value == "default" {
			settings += device + "}\n"
		} else {
			settings += device + "votes: " + value + "\n}\n"
		}
	}
	const totem = "cluster_name: differential\ncluster_uuid: %d\ntransport: udpu\nsecauth: off\ntoken: %d\ntoken_coefficient: 0"
	return rig.CorosyncConf(fmt.Sprintf(totem, serial, token.Milliseconds()), settings, nodes)
}

// author draws a story.
type author struct {
	*rand.Rand
	story
	votes    map[int]int
	settings map[string]string
	up       []int
	devices  map[int]bool // hosts that have a registered device
	divided  bool
}

func pick[T any](r *rand.Rand, choices ...T) T { return choices[r.IntN(len(choices))] }

// draw returns a file, the start of most hosts, and ten more steps.
func draw(seed uint64) story {
	a := author{Rand: rand.New(rand.NewPCG(seed, 0)), votes: map[int]int{},
		settings: map[string]string{}, devices: map[int]bool{},
		name: fmt.Sprint("seed ", seed)}
	a.drawFile()
	hosts := a.Perm(len(a.votes))
	for _, h := range hosts[pick(a.Rand, 0, 0, 1):] {
		a.start(h + 1)
	}
	for end := len(a.steps) + 10; len(a.steps) < end; {
		a.drawStep()
	}
	return a.story
}

func (a *author) add(words ...any) {
	a.steps = append(a.steps, step{text: strings.TrimSpace(fmt.Sprintln(words...))})
}

func (a *author) sum() (sum int) {
	for _, v := range a.votes {
		sum += v
	}
	return sum
}

func (a *author) file() string {
	var words []string
	for h, v := range a.votes {
		words = append(words, fmt.Sprintf("%d:%d", h, v))
	}
	for key, value := range a.settings {
		words = append(words, key+"="+value)
	}
	slices.Sort(words)
	return strings.Join(words, " ")
}

func (a *author) drawFile() {
	hosts, weights := 2+a.IntN(4), pick(a.Rand, []int{1}, []int{1}, []int{1, 1, 2, 3}, []int{0, 1, 1, 2})
	for h := range hosts {
		a.votes[h+1] = pick(a.Rand, weights...)
	}
	a.votes[1] = max(a.votes[1], 1)
	if a.IntN(3) == 0 {
		a.settings["wait_for_all"] = pick(a.Rand, "0", "1", "1")
	}
	switch {
	case a.IntN(4) == 0:
		a.settings["device"] = pick(a.Rand, "1", "1", strconv.Itoa(hosts-1))
		if len(weights) == 1 && a.IntN(3) == 0 {
			a.settings["device"] = "default"
		}
	case hosts == 2 && a.IntN(5) < 3 || a.IntN(40) == 0:
		a.settings["two_node"] = "1"
	case a.IntN(2) == 0:
		a.settings["auto_tie_breaker"] = "1"
		a.settings["auto_tie_breaker_node"] = pick(a.Rand, "lowest", "highest", strconv.Itoa(1+a.IntN(hosts)))
	}
	if device, err := strconv.Atoi(a.settings["device"]); err == nil && a.sum() > 1 && a.IntN(2) == 0 {
		a.settings["expected_votes"] = strconv.Itoa(a.sum() + device)
	} else if a.settings["device"] == "" && a.IntN(5) == 0 {
		a.settings["expected_votes"] = strconv.Itoa(max(1, a.sum()-1+a.IntN(4)))
	}
	a.add("file", a.file())
	if a.settings["device"] != "" {
		a.add("arbiter", 1+a.IntN(hosts))
	}
}

func (a *author) start(h int) {
	a.up = append(a.up, h)
	a.add("start", h)
	if a.devices[h] = a.settings["device"] != "" && a.IntN(5) > 0; a.devices[h] {
		a.add("register", h)
	}
}

// drawStep adds a step, unless the one that it has drawn is impossible.
func (a *author) drawStep() {
	verbs := "start start start stop kill restart split split heal heal heal expect votes cancel add remove weigh"
	if a.settings["device"] != "" {
		verbs += " arbiter arbiter register master mute unregister"
	}
	verb, h, other := pick(a.Rand, strings.Fields(verbs)...), pick(a.Rand, a.up...), 1+a.IntN(5)
	_, listed := a.votes[other]
	down := listed && !slices.Contains(a.up, other)
	equal := a.settings["device"] == "default" // which needs one vote for each host
	switch {
	case verb == "start" && down:
		a.start(other)
	case verb == "restart" || (verb == "stop" || verb == "kill") && len(a.up) > 1:
		a.up = slices.DeleteFunc(a.up, func(o int) bool { return o == h })
		if a.add(strings.Replace(verb, "restart", "stop", 1), h); verb == "restart" {
			a.start(h)
		}
	case verb == "split" && !a.divided && len(a.up) > 1:
		a.split()
	case verb == "heal" && a.divided:
		a.divided = false
		a.add(verb)
	case verb == "expect":
		a.add(verb, h, 1+a.IntN(a.sum()+2))
	case verb == "votes":
		a.add(verb, h, pick(a.Rand, a.up...), 1+a.IntN(3))
	case verb == "arbiter":
		a.add(verb, other)
	case verb == "cancel" || verb == "master" && a.devices[h]:
		a.add(verb, h)
	case verb == "register" || verb == "unregister" && a.devices[h]:
		a.devices[h] = verb == "register"
		a.add(verb, h)
	case verb == "mute" && a.devices[h]:
		a.add(verb, h)
	case verb == "weigh" && listed && !equal || verb == "add" && !listed && !a.divided:
		if a.votes[other] = 1; !equal {
			a.votes[other] = pick(a.Rand, 1, 1, 2, 3)
		}
		a.reload(h)
	case verb == "remove" && down && !a.divided && len(a.votes) > 2 && other != 1 &&
		strconv.Itoa(other) != a.settings["auto_tie_breaker_node"]:
		delete(a.votes, other)
		a.reload(h)
	}
}

func (a *author) reload(h int) {
	if len(a.votes) > 2 && a.IntN(10) < 9 {
		delete(a.settings, "two_node")
	}
	a.add("reload", h, a.file())
}

func (a *author) split() {
	parts := make([][]string, min(len(a.up), pick(a.Rand, 2, 2, 3)))
	for i, at := range a.Perm(len(a.up)) {
		if i >= len(parts) {
			i = a.IntN(len(parts))
		}
		parts[i] = append(parts[i], strconv.Itoa(a.up[at]))
	}
	words := []any{"split"}
	for _, part := range parts {
		slices.Sort(part)
		words = append(words, strings.Join(part, ","))
	}
	a.divided = true
	a.add(words...)
}
