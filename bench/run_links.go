package bench

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"time"

	"stampede/bench/internal/worker"
	"stampede/evs"
	"stampede/internal/lab"
)

// The values of Kill that break link 1: at host 1, which has the sequencer, or at all hosts.
const killCable, killSwitch, killIfDown = "cable", "switch", "ifdown"

var linksLines = []string{
	"size=1350 warmup=3s links=2 kill=cable,switch,ifdown engine=stampede,corosync-knet,corosync-active",
	"size=64 rate=100 warmup=3s links=2 kill=cable,switch,ifdown engine=stampede,corosync-knet,corosync-active",
	"size=1350 warmup=10s links=2 link-loss=0,5",
	"size=64,1350 links=1,2",
	"size=64 rate=1000 via=receive links=1,2",
	"size=64 rate=1000 via=poll echo=true links=1,2",
	"size=64 rate=1 senders=1 hosts=8 warmup=3s links=1,2",
}

// links returns the number of links of each host.
func (s *Scenario) links() int { return max(1, s.Links) }

// breaksLink reports whether link 1 fails in the measured time.
func (s *Scenario) breaksLink() bool {
	return slices.Contains([]string{killCable, killSwitch, killIfDown}, s.Kill)
}

// idle reports whether there are so few messages that a run shows what the hosts do without any.
func (s *Scenario) idle() bool { return s.Rate > 0 && s.Rate*float64(s.Senders) <= 1 }

func (s *Scenario) validateLinks(refuse func(bool, string, ...any)) {
	several := s.Links > 1
	refuse(s.Links < 0 || s.Links > lab.MaxLinks, "links %d is not within 1 to %d", s.Links, lab.MaxLinks)
	refuse(several && (s.Machines > 0 || s.IP == 6 && !s.Lab), "links %d needs lab, or IPv4 on the loopback interface", s.Links)
	refuse(several && s.Socket == "portable", "links %d with socket portable: it has one link", s.Links)
	refuse(several && s.strangers() > 0, "links %d with forged or in-flight: the further host has one link", s.Links)
	refuse(s.breaksLink() && !(several && s.Lab), "kill %s needs --lab and --links 2", s.Kill)
	refuse(s.breaksLink() && s.Hosts < 2, "kill %s with one host: there is nobody to reach", s.Kill)
	refuse(s.breaksLink() && (s.Join > 0 || s.changesKey()), "kill %s with join or new-key: choose one", s.Kill)
	refuse(s.breaksLink() && s.Duration < minAfterKill, "kill %s with a duration of %v: it takes %v to see what follows", s.Kill, s.Duration, minAfterKill)
	refuse(!(s.LinkLoss >= 0 && s.LinkLoss <= 100), "link-loss %g is not within 0 to 100 percent", s.LinkLoss)
	refuse(s.LinkLoss > 0 && !(several && s.Lab), "link-loss %g needs --lab and --links 2", s.LinkLoss)
}

// addLinks gives the hosts their further links, with the ports of the first one.
func (x *site) addLinks(s *Scenario, all []worker.Assignment) {
	for link := 1; link < s.links(); link++ {
		group := lab.RandomGroup(s.IP) // links on the loopback interface differ only in their groups
		var peers []netip.AddrPort
		for i := range all {
			a := &all[i]
			k := evs.Link{Bind: netip.AddrPortFrom(netip.AddrFrom4([4]byte{127, 0, byte(link), 1}), a.Bind.Port())}
			if x.lab != nil {
				k.Bind = netip.AddrPortFrom(x.lab.Hosts[i].Links[link].Addr(s.IP), a.Bind.Port())
			} else if s.multicast() {
				k.Multicast = netip.AddrPortFrom(group, a.Multicast.Port())
			}
			a.Links, peers = append(a.Links, k), append(peers, k.Bind)
		}
		for i := range all {
			if all[i].Peers != nil {
				all[i].Peers = slices.Concat(all[i].Peers, peers)
			}
		}
	}
}

// furtherAddresses returns, for each host, its addresses on the links after the first.
func furtherAddresses(all []worker.Assignment) [][]netip.Addr {
	addresses := make([][]netip.Addr, len(all))
	for i := range all {
		for _, k := range all[i].Links {
			addresses[i] = append(addresses[i], k.Bind.Addr())
		}
	}
	return addresses
}

// disturbLink makes link 1 lose packets now, and fail at the given time, as far as the scenario asks for that.
// repair undoes both, and reports whether they were done. It must be called in any case.
func (x *site) disturbLink(ctx context.Context, s *Scenario, at int64) (repair func() error) {
	lose := func(percent float64) (err error) {
		for i := 0; s.LinkLoss > 0 && i < s.Hosts; i++ {
			err = errors.Join(err, x.lab.Hosts[i].Links[0].Loss(ctx, percent))
		}
		return err
	}
	err := lose(s.LinkLoss)
	if !s.breaksLink() {
		return func() error { return errors.Join(err, lose(0)) }
	}
	k := &x.lab.Hosts[0].Links[0]
	fail, mend := k.Unplug, k.Plug
	switch s.Kill {
	case killIfDown:
		fail, mend = k.Down, k.Up
	case killSwitch:
		fail = func(ctx context.Context) error { return x.lab.StopSwitch(ctx, 1) }
		mend = func(ctx context.Context) error { return x.lab.StartSwitch(ctx, 1) }
	}
	failed := make(chan error, 1)
	timer := time.AfterFunc(time.Duration(at-worker.Now()), func() { failed <- fail(ctx) })
	return func() error {
		if !timer.Stop() {
			err = errors.Join(err, <-failed, mend(ctx))
		}
		return errors.Join(err, lose(0))
	}
}
