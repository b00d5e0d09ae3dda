package lab

import (
	"context"
	"fmt"
	"os/exec"
	"slices"
	"strings"
)

// Cut is a break between two hosts, numbered from 1, in one direction: nothing that From
// sends arrives at To. The other direction is another Cut.
type Cut struct {
	From, To int

	Multicast bool // only multicast UDP is lost
}

// Between returns the cuts that separate groups of hosts from each other. Hosts in no group
// reach all others.
func Between(groups ...[]int) (cuts []Cut) {
	for i, group := range groups {
		for j, other := range groups {
			if i != j {
				cuts = append(cuts, OneWay(group, other)...)
			}
		}
	}
	return cuts
}

// OneWay returns the cuts by which nothing of from arrives at to.
func OneWay(from, to []int) (cuts []Cut) {
	for _, f := range from {
		for _, t := range to {
			if f != t {
				cuts = append(cuts, Cut{From: f, To: t})
			}
		}
	}
	return cuts
}

// Cut replaces all cuts of the lab at once. Packets that have passed the bridge still
// arrive.
//
// Cut and Host.Loss need the command nft of nftables. Only one goroutine may make faults at
// a time.
func (l *Lab) Cut(ctx context.Context, cuts ...Cut) error {
	var all, multicast []string
	for _, c := range cuts {
		if c.From == c.To || min(c.From, c.To) < 1 || max(c.From, c.To) > len(l.Hosts) {
			return fmt.Errorf("lab: cut from host %d to host %d of %d", c.From, c.To, len(l.Hosts))
		}
		pairs := &all
		if c.Multicast {
			pairs = &multicast
		}
		*pairs = append(*pairs, fmt.Sprintf("%q . %q", port(c.From), port(c.To)))
	}
	return l.filter(ctx, l.names[0], "bridge stampede", `
		set cuts { type ifname . ifname; `+elements(all)+`
		}
		set multicast { type ifname . ifname; `+elements(multicast)+`
		}
		chain between {
			type filter hook forward priority 0; policy accept;
			iifname . oifname @cuts drop
			ip daddr 224.0.0.0/4 ip protocol udp iifname . oifname @multicast drop
			ip6 daddr ff00::/8 ip6 nexthdr udp iifname . oifname @multicast drop
		}`)
}

// elements returns the elements of a set of nftables.
func elements(all []string) string {
	slices.Sort(all)
	if all = slices.Compact(all); len(all) == 0 {
		return ""
	}
	return "elements = { " + strings.Join(all, ", ") + " }"
}

// Heal ends all cuts.
func (l *Lab) Heal(ctx context.Context) error { return l.Cut(ctx) }

// lossSteps allows losses in steps of a hundredth of a percent.
const lossSteps = 10_000

// Loss makes the host lose a percentage of the packets that arrive. 0 ends it. Between
// namespaces a train of datagrams (UDP_SEGMENT) is one packet, and is lost as one.
func (h *Host) Loss(ctx context.Context, percent float64) error {
	if !(percent >= 0 && percent <= 100) {
		return fmt.Errorf("lab: loss of %g %%", percent)
	}
	rule, to := "", port(int(h.IPv4.As4()[3]))
	switch {
	case percent == 100: // which numgen's range does not reach
		rule = fmt.Sprintf("oifname %q meta protocol { ip, ip6 } drop", to)
	case percent > 0:
		rule = fmt.Sprintf("oifname %q meta protocol { ip, ip6 } numgen random mod %d < %d drop", to, lossSteps, int(percent*lossSteps/100))
	}
	// The bridge drops them, because a packet socket can receive before all hooks of its host.
	return h.lab.filter(ctx, h.lab.names[0], "bridge loss_"+to, `
		chain arriving {
			type filter hook forward priority 0; policy accept;
			`+rule+`
		}`)
}

// Down takes the host's interface down. The host loses its routes, its kernel refuses or
// drops what it sends, and nothing arrives.
func (h *Host) Down(ctx context.Context) error {
	return h.lab.run(ctx, "-n "+h.Namespace+" link set "+Interface+" down")
}

// Up takes the interface up again and restores the routes.
func (h *Host) Up(ctx context.Context) error {
	return h.lab.run(ctx, append([]string{"-n " + h.Namespace + " link set " + Interface + " up"}, h.routes()...)...)
}

// filter replaces a table of filter rules in a namespace, in one transaction. table is its family and name.
func (l *Lab) filter(ctx context.Context, namespace, table, chains string) error {
	// The first line makes the table if there is none, so that the second one can delete it.
	script := fmt.Sprintf("table %s\ndelete table %s\ntable %s {%s\n}\n", table, table, table, chains)
	cmd := exec.CommandContext(ctx, l.ip, "netns", "exec", namespace, "nft", "-f", "-")
	cmd.Stdin = strings.NewReader(script)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("lab: nft (Debian package nftables) in %s: %w: %s", namespace, err, strings.TrimSpace(string(out)))
	}
	return nil
}
