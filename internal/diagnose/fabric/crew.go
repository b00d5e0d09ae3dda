package fabric

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"sync"
	"time"

	"stampede/internal/remote/hosts"
)

// Host is a host to test.
type Host struct {
	Name      string
	Process   *hosts.Process // the prober process on the host, which runs Work
	Address   netip.AddrPort // the host's IP address, with the first port to try, which is the same for all hosts
	Interface string
	Absent    error // why the host cannot take part in the test; nil if it can
}

// member is a host that takes part in the test: its prober has not failed.
type member struct {
	Host
	ready
	id       int    // number of the host in the test, from 1; it does not change when other hosts fail
	flow     uint16 // number of the latest flow (series of test datagrams) that the host was ordered to send
	counters counters
	meter    meter
	card     Card // state and counters of the host's network interface before the current pass through the tests
}

// crew is the probers, as the parent sees them.
type crew struct {
	members []*member
	absent  []Host
	ports   Ports
}

// errFailed means that a host has failed, and is no member any more.
var errFailed = errors.New("a host has failed")

// orderTimeout is the time that a prober has to answer an order. It is longer than any order takes.
const orderTimeout = 2 * time.Minute

// newCrew gives the hosts their assignments.
func newCrew(ctx context.Context, all []Host, o *Options) (*crew, error) {
	c := &crew{}
	for _, h := range all {
		c.members = append(c.members, &member{Host: h})
	}
	if c.dismiss(); len(c.members) < 2 {
		return c, TooFew(c.absent)
	}
	if err := c.choosePorts(ctx, c.members[0].Address.Port(), o.Flows); err != nil {
		return c, err
	}
	common := assignment{Run: rand.Uint64(), Ports: c.ports, Lanes: o.Flows}
	if o.Multicast.IsValid() {
		common.Multicast = netip.AddrPortFrom(o.Multicast, c.ports.Multicast)
	}
	for i, m := range c.members {
		m.id, m.Address = i+1, netip.AddrPortFrom(m.Address.Addr(), c.ports.UDP[0])
		common.Hosts = append(common.Hosts, m.Address.Addr())
	}
	members := slices.Clone(c.members)
	reports, err := c.ask(ctx, func(i int) *order {
		a := common
		a.Host, a.Interface = members[i].id, members[i].Interface
		return &order{Assignment: &a}
	})
	for i, m := range members {
		m.ready, m.card = reports[i].Ready, reports[i].Card
	}
	if errors.Is(err, errFailed) {
		err = nil
	}
	return c, err
}

// ask gives each member its order, unless that is nil, and returns their reports.
func (c *crew) ask(ctx context.Context, orderOf func(i int) *order) ([]report, error) {
	reports := make([]report, len(c.members))
	var all sync.WaitGroup
	for i, m := range c.members {
		if o := orderOf(i); o != nil {
			all.Go(func() { m.Absent = m.ask(o, &reports[i]) })
		}
	}
	all.Wait()
	if ctx.Err() != nil {
		return reports, context.Cause(ctx)
	}
	if c.dismiss() {
		return reports, errFailed
	}
	return reports, nil
}

// dismiss removes the members that have failed, and reports whether there were any.
func (c *crew) dismiss() bool {
	before := len(c.absent)
	c.members = slices.DeleteFunc(c.members, func(m *member) bool {
		if m.Absent != nil {
			c.absent = append(c.absent, m.Host)
		}
		return m.Absent != nil
	})
	return len(c.absent) > before
}

func (m *member) ask(o *order, r *report) error {
	late := time.AfterFunc(orderTimeout, m.Process.Kill)
	err := m.Process.Send(o)
	if err == nil {
		err = m.Process.Receive(r)
	}
	switch {
	case !late.Stop():
		return fmt.Errorf("%s has not answered within %v", m.Name, orderTimeout)
	case err == nil && r.Failed != "":
		return fmt.Errorf("%s cannot run the test: %s", m.Name, r.Failed)
	case err == nil && o.Assignment != nil && min(r.Ready.Datagram, r.Ready.Lanes) <= 0:
		return fmt.Errorf("%s cannot run the test: its program is of another version", m.Name)
	}
	return err
}

// persist calls f until no host fails during it. It returns an error if too few are left.
func (c *crew) persist(f func() error) error {
	for len(c.members) >= 2 {
		if err := f(); !errors.Is(err, errFailed) {
			return err
		}
	}
	return TooFew(c.absent)
}

// TooFew returns the error for a test that the absence of hosts makes impossible.
func TooFew(absent []Host) error {
	all := []error{errors.New("fewer than two hosts can be tested")}
	for _, f := range judgeAbsent(absent)[:min(len(absent), mostAlike)] {
		all = append(all, errors.New(f.String()))
	}
	if more := len(absent) - mostAlike; more > 0 {
		all = append(all, fmt.Errorf("and %d more", more))
	}
	return errors.Join(all...)
}
