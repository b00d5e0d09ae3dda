package situation

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"

	"stampede/internal/protocol/core"
)

// Script returns the simulator's script for this situation with the given seed.
func (s *Situation) Script(seed uint64) string {
	rng := rand.New(rand.NewPCG(seed, 0)) // so that events fall into any phase of the timers
	started := s.hostsWithout(func(c condition) bool { return c.absent })
	warm := int(s.sum.warm.Microseconds())
	commands := []string{
		"processors 1 OTHERS",
		fmt.Sprint("seed ", seed),
		"defaults all; network delay 40us jitter 8us; port all LINK",
		s.sum.setup,
		"start " + strings.Join(started, " "),
		fmt.Sprintf("wait %dus", 1_000_000+rng.IntN(500_000)),
		s.sum.load,
		fmt.Sprintf("wait %dus", warm+rng.IntN(max(warm/3, 1))),
	}
	var sudden []string
	adapts := false
	for _, c := range s.conditions {
		if !c.lasting {
			sudden = append(sudden, s.placed(c))
			continue
		}
		commands = append(commands, s.placed(c))
		adapts = adapts || c.place == "sequencer"
	}
	if adapts {
		commands = append(commands, fmt.Sprint("wait ", s.sum.adapt))
	}
	commands = append(commands, s.sum.events)
	commands = append(commands, sudden...)
	commands = append(commands, fmt.Sprint("measure HEALTHY for ", s.sum.length))

	var lines strings.Builder
	for command := range strings.SplitSeq(s.expand(strings.Join(commands, ";")), ";") {
		if command != "" {
			lines.WriteString(strings.TrimSpace(command) + "\n")
		}
	}
	return lines.String()
}

// placed returns the commands of a condition, with the hosts of its place; see part.
func (s *Situation) placed(c condition) string {
	slow := placeOf(c.place)(s.hosts())
	isSlow := func(i int) bool { return slices.Contains(slow, fmt.Sprint(i)) }
	return strings.NewReplacer(
		"SLOW", strings.Join(slow, " "),
		"PATHS", s.paths("-", func(a, b int) bool { return a < b && (isSlow(a) || isSlow(b)) }),
		"INBOUND", s.paths(">", func(_, to int) bool { return isSlow(to) }),
		"OUTBOUND", s.paths(">", func(from, _ int) bool { return isSlow(from) }),
	).Replace(c.condition)
}

// expand replaces the words in capitals that do not depend on a place; see part.
func (s *Situation) expand(commands string) string {
	hosts, healthy, last := s.hosts(), s.healthy(), s.sum.hosts
	busiest := s.sum.busiest
	switch busiest {
	case "first":
		busiest = healthy[0]
	case "last":
		busiest = healthy[len(healthy)-1]
	}
	rest := without(hosts, busiest)
	peers := append(rest[:1:1], without(healthy, busiest)...)
	queue := cmp.Or(s.sum.portBytes, int(s.sum.mbit*1e6/8*s.sum.queue.Seconds()))
	packets := ""
	if s.sum.packets > 0 {
		packets = fmt.Sprintf(" packets %.0f", s.sum.packets)
	}
	return strings.NewReplacer(
		"HEALTHY", strings.Join(healthy, " "),
		"OTHERS", strings.Join(hosts[1:], " "),
		"LAST", hosts[last-1],
		"BUSIEST", busiest,
		"REST", strings.Join(rest, " "),
		"PEER", peers[len(peers)-1],
		"ZONES", s.paths("-", func(a, b int) bool { return a < b && a%3 != b%3 }),
		"AWAY", s.paths("-", func(a, b int) bool { return a < b && b == last }),
		"GUARANTEE", s.sum.guarantee,
		"SIZE", fmt.Sprint(s.sum.size),
		"LINK", fmt.Sprintf("rate %.0f queue %d", 1000*s.sum.mbit, queue)+packets,
		" PACKETS", packets,
		"QUEUE", fmt.Sprint(queue),
		"BUFFER", fmt.Sprint(min(queue, 128_000)),
		"JUMBO", s.jumboSettings(),
	).Replace(commands)
}

// jumboSettings returns the commands that give the last host long datagrams. A script counts the window and the history in
// datagrams, so they must be set again to keep their default sizes in bytes.
func (s *Situation) jumboSettings() string {
	hosts := s.sum.hosts
	window := core.DefaultWindow(hosts) / jumboBytes
	history := defaultHistory(hosts) / 2 / jumboBytes
	return fmt.Sprintf("set datagram %[2]d of %[1]d; set window %[3]d of %[1]d; set history %[4]d of %[1]d", hosts, jumboBytes, window, history)
}

// paths lists the pairs of different hosts that match, with a separator such as - or > between their ids.
func (s *Situation) paths(sign string, matches func(a, b int) bool) string {
	var paths []string
	for a := 1; a <= s.sum.hosts; a++ {
		for b := 1; b <= s.sum.hosts; b++ {
			if a != b && matches(a, b) {
				paths = append(paths, fmt.Sprintf("%d%s%d", a, sign, b))
			}
		}
	}
	return strings.Join(paths, " ")
}
