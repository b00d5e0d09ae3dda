package doctor

import (
	"reflect"
	"slices"

	"stampede/internal/kernel/netif"
)

// Link is a link of the processor: its socket, and the interface of that.
type Link struct {
	Socket
	Card      Card
	Together  string // warning that the link fails together with another one; see netif.FailTogether
	SharesARP bool   // see netif.SharesARP
}

// JudgeLinks calls Judge for each open link, with the link's card in place of m.Card, and then compares the
// links with each other. A finding that holds for all of them is returned once. The others name their link.
func JudgeLinks(m *Machine, links []Link, n *Need) []Finding {
	var each [][]Finding // findings of each link whose socket could be opened
	var numbers []int
	for i := range links {
		if links[i].Err == nil || len(links) == 1 {
			own := *m
			own.Card = links[i].Card
			each, numbers = append(each, Judge(&own, &links[i].Socket, n)), append(numbers, i+1)
		}
	}
	r := &report{}
	for i, findings := range each {
		for _, f := range findings {
			equal := func(other Finding) bool { return reflect.DeepEqual(f, other) }
			if slices.ContainsFunc(each, func(others []Finding) bool { return !slices.ContainsFunc(others, equal) }) {
				f.Link = numbers[i]
			}
			if i == 0 || f.Link != 0 {
				r.all = append(r.all, f)
			}
		}
	}
	r.links(links)
	return r.all
}

// links reports the links that are closed, those that would fail together, and how the open ones differ.
func (r *report) links(links []Link) {
	const topic = "links"
	before, pairs := len(r.all), 0
	for i := range links {
		if err := links[i].Err; err != nil && len(links) > 1 {
			r.add(Bad, topic, "%v", err).Link = i + 1
		}
		if text := links[i].Together; text != "" && slices.IndexFunc(links, func(k Link) bool { return k.Together == text }) == i {
			r.add(Better, topic, "%s", text).change("one link works when the card or cable of the other one fails", netif.SeparateLinks)
		}
		for j := i + 1; j < len(links); j++ {
			if links[i].Err != nil || links[j].Err != nil {
				continue
			}
			pairs++
			a, b := &links[i].Card, &links[j].Card
			if a.MTU != b.MTU {
				r.add(Better, topic, "link %d (%s) has an MTU of %d bytes, and link %d (%s) of %d: the smaller one holds for all links", i+1, a.Name, a.MTU, j+1, b.Name, b.MTU).
					change("longer datagrams", "give both networks the same MTU, at all hosts and switches")
			}
		}
	}
	if pairs > 0 && len(r.all) == before {
		r.add(Good, topic, "each link has a card of its own, and all have one MTU; check --reach shows whether they share a switch")
	}
	if links[0].SharesARP {
		r.add(Better, "arp", "each card answers ARP for the addresses of all links; a daemon corrects that only with CAP_NET_RAW").
			change("if two links are in one switch, one pulled cable ends only one of them", netif.SeparateARP)
	}
}
