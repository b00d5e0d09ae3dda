package fuzzer

import (
	"fmt"
	"slices"
	"time"
)

// conversationTargets are the targets of package fuzz that run whole clusters. They reach far more code than the
// others, and each of their inputs takes far longer.
var conversationTargets = []string{"FuzzLiar", "FuzzForger", "FuzzLargeCluster"}

func (t *Target) hasConversations() bool {
	return t.inPackageFuzz() && slices.Contains(conversationTargets, t.name)
}

// plan says in which order targets run, and for how long.
type plan struct {
	targets       []Target
	conversations int           // number of targets with conversations
	long, short   time.Duration // time for each target with conversations, and for each other one
}

// newPlan puts package wire first, and then package fuzz, beginning with its conversations. It gives those at least
// three fifths of the time if that leaves a second for each other target.
func newPlan(total time.Duration, targets []Target) *plan {
	var decoders, conversations, samePackage, rest []Target // a package is built again unless its targets are adjacent
	for _, t := range targets {
		switch {
		case t.inPackageWire():
			decoders = append(decoders, t)
		case t.hasConversations():
			conversations = append(conversations, t)
		case t.inPackageFuzz():
			samePackage = append(samePackage, t)
		default:
			rest = append(rest, t)
		}
	}
	p := &plan{targets: slices.Concat(decoders, conversations, samePackage, rest), conversations: len(conversations)}
	others := len(targets) - p.conversations
	if p.conversations == 0 {
		p.short = share(total, others)
		return p
	}
	p.short = min(share(total/5*2, others), share(total, len(targets)))
	p.long = share(total-p.short*time.Duration(others), p.conversations)
	return p
}

// share divides a time among n targets. Each gets whole seconds, and at least one.
func share(total time.Duration, n int) time.Duration {
	return max(total/time.Duration(max(n, 1)), time.Second).Truncate(time.Second)
}

func (p *plan) timeFor(t *Target) time.Duration {
	if t.hasConversations() {
		return p.long
	}
	return p.short
}

func (p *plan) String() string {
	others := len(p.targets) - p.conversations
	if others == 0 || p.conversations == 0 {
		return fmt.Sprintf("targets: %d, %v each", len(p.targets), p.timeFor(&p.targets[0]))
	}
	return fmt.Sprintf("targets: %d with whole clusters, %v each, and %d others, %v each", p.conversations, p.long, others, p.short)
}

// byPackage returns the targets in their order, divided into those of each package.
func (p *plan) byPackage() (packages [][]Target) {
	for i, t := range p.targets {
		if i == 0 || t.pkg != p.targets[i-1].pkg {
			packages = append(packages, nil)
		}
		last := &packages[len(packages)-1]
		*last = append(*last, t)
	}
	return packages
}
