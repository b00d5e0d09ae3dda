package main

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"time"
)

// handOverTime is the time that a slow sequencer has to give up its role, before the measurement begins.
const handOverTime = 2 * time.Second

// script returns the world of a row. It panics if the row's name is invalid.
func script(row string, seed uint64) string {
	words := strings.Split(row, "/")
	place := words[2]
	p := combine(slices.Delete(words, 2, 3))
	if p.lasting && place == "sequencer" {
		p.condition += "wait " + handOverTime.String()
	}
	rng := rand.New(rand.NewPCG(seed, 0)) // so that events fall into any phase of the timers
	text := fmt.Sprintf(`processors 1 OTHERS; seed %d; defaults all
		network delay 40us jitter 8us; port all rate 1000000 queue 1000000; %s
		start all; wait %dus; %s
		wait %dus; %s
		measure HEALTHY for %v`,
		seed, p.setup, 1_000_000+rng.IntN(500_000), p.load, 300_000+rng.IntN(100_000), p.condition, p.length)
	var lines strings.Builder
	for line := range strings.FieldsFuncSeq(hostsAt(place, p).Replace(text), func(r rune) bool { return r == ';' || r == '\n' }) {
		lines.WriteString(strings.TrimSpace(line) + "\n")
	}
	return lines.String()
}

// combine returns the sum of the named parts.
func combine(names []string) part {
	sum := part{hosts: 3, length: 3 * time.Second}
	for _, name := range names {
		p, ok := parts[name]
		if !ok {
			panic("unknown part " + name)
		}
		sum.setup += p.setup + ";"
		sum.load += p.load + ";"
		sum.condition += p.condition + ";"
		sum.lasting = sum.lasting || p.lasting
		sum.hosts = cmp.Or(p.hosts, sum.hosts)
		sum.healthy = cmp.Or(p.healthy, sum.healthy)
		sum.length = cmp.Or(p.length, sum.length)
	}
	return sum
}

// hostsAt replaces the words that stand for hosts; see part.
func hostsAt(place string, p part) *strings.Replacer {
	var ids, slow, healthy, paths []string
	for i := range p.hosts {
		ids = append(ids, strconv.Itoa(i+1))
	}
	switch place {
	case "sequencer":
		slow, healthy = ids[:1], ids[1:]
	case "follower":
		slow, healthy = ids[p.hosts-1:], ids[:p.hosts-1]
	case "two":
		slow, healthy = ids[p.hosts-2:], ids[:p.hosts-2]
	case "all":
		slow, healthy = ids, ids
	default:
		panic("unknown place " + place)
	}
	for i, a := range ids {
		for _, b := range ids[i+1:] {
			if slices.Contains(slow, a) || slices.Contains(slow, b) {
				paths = append(paths, a+"-"+b)
			}
		}
	}
	return strings.NewReplacer(
		"SLOW", strings.Join(slow, " "),
		"PATHS", strings.Join(paths, " "),
		"HEALTHY", cmp.Or(p.healthy, strings.Join(healthy, " ")),
		"OTHERS", strings.Join(ids[1:], " "),
		"LAST", ids[p.hosts-1],
	)
}
