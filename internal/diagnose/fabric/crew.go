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

	"stampede/internal/lab/hosts"
)

// Host is a host to test.
type Host struct {
	Name      string
	Process   *hosts.Process // which runs Work
	Address   netip.AddrPort // free there, and so are the ports after it
	Interface string
	Absent    error // why it has no Process
}

// member is a host whose prober works.
type member struct {
	Host
	ready
	id       int    // from 1; it stays when other hosts fail
	flow     uint16 // number of its last flow
	counters counters
	meter    meter
	card     Card // before the present pass
}

// crew is the probers, as the parent sees them.
type crew struct {
	members []*member
	absent  []Host
}

// errFailed means that a host has failed, and is no member any more.
var errFailed = errors.New("a host has failed")

// orderPatience is longer than any order takes.
const orderPatience = 2 * time.Minute

// newCrew gives the hosts their assignments.
func newCrew(ctx context.Context, all []Host, o *Options) (*crew, error) {
	c, common := &crew{}, assignment{Run: rand.Uint64(), Multicast: o.Multicast, Lanes: o.Flows}
	for _, h := range all {
		if h.Absent != nil {
			c.absent = append(c.absent, h)
			continue
		}
		c.members = append(c.members, &member{Host: h, id: len(c.members) + 1})
		common.Hosts = append(common.Hosts, h.Address)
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
	var err error
	c.members = slices.DeleteFunc(c.members, func(m *member) bool {
		if m.Absent != nil {
			c.absent, err = append(c.absent, m.Host), errFailed
		}
		return m.Absent != nil
	})
	return reports, err
}

func (m *member) ask(o *order, r *report) error {
	late := time.AfterFunc(orderPatience, m.Process.Kill)
	err := m.Process.Send(o)
	if err == nil {
		err = m.Process.Receive(r)
	}
	switch {
	case !late.Stop():
		return fmt.Errorf("%s has not answered within %v", m.Name, orderPatience)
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
	for _, h := range absent[:min(len(absent), mostAlike)] {
		all = append(all, h.Absent)
	}
	if more := len(absent) - mostAlike; more > 0 {
		all = append(all, fmt.Errorf("and %d more", more))
	}
	return errors.Join(all...)
}
