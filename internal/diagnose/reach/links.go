package reach

import (
	"net/netip"
	"slices"

	"stampede/batch"
	"stampede/sock"
)

// linkedNetwork is a Network that may have several links. *sock.Socket is one.
type linkedNetwork interface {
	Links() []sock.LinkInfo
	LinkTo(to netip.Addr) (link int, ok bool)
}

// test has a run for each open link of a network. The runs know nothing of each other.
type test struct {
	network  Network
	linked   linkedNetwork // nil with one link
	runs     []*run
	arrivals []batch.Received
}

func newTest(c Config, id uint64, guest bool) *test {
	t := &test{network: c.Network, arrivals: make([]batch.Received, 64)}
	links := []sock.LinkInfo{{Info: c.Network.Info()}}
	if n, ok := c.Network.(linkedNetwork); ok && len(n.Links()) > 1 {
		t.linked, links = n, n.Links()
	}
	for i := range links {
		if t.linked != nil && !links[i].Local.IsValid() {
			continue
		}
		r := newRun(c, id+uint64(i), i, links[i].Info)
		r.guest, r.Peers = guest, slices.DeleteFunc(slices.Clone(c.Peers), func(a netip.AddrPort) bool { return t.linkTo(a, i) != i })
		t.runs = append(t.runs, r)
	}
	return t
}

// linkTo returns the link whose network or route leads to an address, or otherwise.
func (t *test) linkTo(a netip.AddrPort, otherwise int) int {
	if t.linked != nil {
		if link, ok := t.linked.LinkTo(a.Addr()); ok {
			return link
		}
	}
	return otherwise
}

// each calls f for all runs until it fails.
func (t *test) each(now int64, f func(*run) error) error {
	for _, r := range t.runs {
		r.now = now
		if err := f(r); err != nil {
			return err
		}
	}
	return nil
}

// runOn returns the run of a link, or nil if the link was closed when the test began.
func (t *test) runOn(link uint8) *run {
	if i := slices.IndexFunc(t.runs, func(r *run) bool { return r.link == link }); i >= 0 {
		return t.runs[i]
	}
	return nil
}

// receive handles what has arrived. It reports whether there may be more.
func (t *test) receive(now int64) (more bool, err error) {
	n, err := t.network.Receive(t.arrivals)
	for i := range t.arrivals[:n] {
		if r := t.runOn(t.arrivals[i].Link); r != nil && err == nil {
			r.now = now
			err = r.take(&t.arrivals[i])
		}
	}
	return n == len(t.arrivals), err
}

func (t *test) results() (all []*Result) {
	for _, r := range t.runs {
		result := r.result()
		if t.linked != nil {
			result.Link = int(r.link) + 1
			for i := range result.Hosts[1:] {
				if h := &result.Hosts[i+1]; t.linkTo(h.Address, int(r.link)) != int(r.link) {
					h.Stray = t.linkTo(h.Address, 0) + 1
				}
			}
		}
		all = append(all, result)
	}
	return all
}
