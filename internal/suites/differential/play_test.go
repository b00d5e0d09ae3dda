package differential

import (
	"maps"
	"slices"
	"strconv"
	"strings"
)

// cluster is what a story is played on: real daemons, or the pure package.
type cluster interface {
	// write gives all hosts a file.
	write(words []string)
	start(host int)
	stop(host int, kill bool)
	// command executes a step at a running host, and reports whether it has succeeded.
	command(verb string, host int, numbers ...int) bool
	// divide lets only hosts with the same number reach each other.
	divide(part [maxHosts + 1]int)
	// settle waits until each of the parts is a ring and nothing changes any more, and returns what the hosts show.
	settle(parts [][]int) map[int]status
}

// player executes the steps of a story.
type player struct {
	cluster
	up      map[int]bool
	part    [maxHosts + 1]int
	arbiter int
}

func newPlayer(c cluster) *player { return &player{cluster: c, up: map[int]bool{}} }

// play returns the story with the answers of a cluster.
func play(c cluster, s story) story {
	p, played := newPlayer(c), story{name: s.name}
	for _, step := range s.steps {
		played.steps = append(played.steps, p.step(step.text))
	}
	return played
}

// parts returns the running hosts that reach each other.
func (p *player) parts() [][]int {
	parts := make([][]int, maxHosts)
	for _, h := range slices.Sorted(maps.Keys(p.up)) {
		parts[p.part[h]] = append(parts[p.part[h]], h)
	}
	return slices.DeleteFunc(parts, func(part []int) bool { return part == nil })
}

func (p *player) step(text string) step {
	words, done := strings.Fields(text), step{text: text, answers: map[int]string{}}
	numbers := make([]int, len(words))
	for i, w := range words[1:] {
		numbers[i], _ = strconv.Atoi(w)
	}
	switch verb, h := words[0], numbers[0]; verb {
	case "file":
		p.write(words[1:])
	case "start":
		p.up[h] = true
		p.start(h)
		p.command("arbiter", h, p.arbiter)
	case "stop", "kill":
		delete(p.up, h)
		p.stop(h, verb == "kill")
	case "split":
		for i, hosts := range words[1:] {
			for _, digit := range strings.ReplaceAll(hosts, ",", "") {
				p.part[digit-'0'] = i
			}
		}
		p.divide(p.part)
	case "heal":
		p.heal()
	case "arbiter":
		p.arbiter = h
		for _, part := range p.parts() {
			for _, at := range part {
				p.command(verb, at, h)
			}
		}
	case "reload":
		p.write(words[2:])
		done.refused = !p.command(verb, h)
	default:
		done.refused = !p.command(verb, h, numbers[1:len(words)-1]...)
	}
	for h, s := range p.settle(p.parts()) {
		done.answers[h] = s.String()
	}
	return done
}

// heal joins one part after the other, because the order in which several parts meet at once is a matter of chance.
func (p *player) heal() {
	for last := slices.Max(p.part[:]); last > 0; last-- {
		for h := range p.part {
			p.part[h] = max(p.part[h]-1, 0)
		}
		if p.divide(p.part); last > 1 {
			p.settle(p.parts())
		}
	}
}
