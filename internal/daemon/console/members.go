package console

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"stampede/evs"
	"stampede/internal/daemon"
	"stampede/internal/text/printable"
)

// Members are the processors of a configuration, and those that are missing.
type Members struct {
	Epoch          uint64               `json:"epoch"`
	Representative evs.Member           `json:"representative"`
	Members        []Member             `json:"members"`
	Missing        []evs.OtherProcessor `json:"missing,omitempty"` // processors that are expected in the cluster, but absent

	now   time.Time
	found []Member // this processor and those that it has discovered; set only before the first configuration
}

// Member is a processor with its address, if the daemon knows that, its roles (self,
// sequencer, representative), and what is known of the way to it.
type Member struct {
	evs.Member
	Address   string    `json:"address,omitempty"`
	Roles     []string  `json:"roles"`               // the member's roles: any of "self", "sequencer" and "representative"
	LastHeard time.Time `json:"last_heard,omitzero"` // time at which the member's last datagram arrived
	evs.Measured
	Links []MemberLink `json:"links,omitempty"` // state of each network link to the member; only if the daemon has several links
}

// MembersOf returns the members of the configuration that a daemon is in.
func MembersOf(s *daemon.Status) Members {
	c := &s.Configuration
	all := Members{Epoch: c.Epoch, Representative: c.Representative, Members: []Member{}, Missing: s.Missing, now: s.Now}
	for i, member := range c.Members {
		m := Member{Member: member, Roles: []string{}, Links: linksTo(s.Links, member.ID)}
		if i < len(c.Addresses) {
			m.Address = c.Addresses[i]
		}
		if j := slices.IndexFunc(s.Others, func(o evs.OtherProcessor) bool { return o.ID == member.ID }); j >= 0 {
			m.LastHeard, m.Measured = s.Others[j].LastHeard, s.Others[j].Measured
		}
		for _, role := range []struct {
			has  bool
			name string
		}{{member == s.Self, "self"}, {member.ID == c.Sequencer, "sequencer"}, {member == c.Representative, "representative"}} {
			if role.has {
				m.Roles = append(m.Roles, role.name)
			}
		}
		all.Members = append(all.Members, m)
	}
	if len(c.Members) == 0 {
		all.found = []Member{{Member: s.Self, Address: s.Network.Local, Roles: []string{"self", "waiting"}}}
		for _, o := range s.Others {
			if o.Present {
				all.found = append(all.found, Member{ID: o.ID, Address: o.Address.String(), Roles: []string{"found"}, LastHeard: o.LastHeard})
			}
		}
	}
	return all
}

// lostShare formats a share of lost datagrams. It returns "" if there were no datagrams.
func lostShare(lost, all uint64) string {
	share := 100 * float64(min(lost, all)) / float64(max(1, all))
	switch {
	case all == 0:
		return ""
	case share >= 10:
		return fmt.Sprintf("%.0f%%", share)
	case share > 0 && share < 0.001:
		return "<0.001%"
	}
	return fmt.Sprintf("%.2g%%", share)
}

// Write writes the members, and those that are missing, as a table. Before the first configuration it
// writes who was found.
func (m *Members) Write(w io.Writer) error {
	type row struct {
		ID      evs.ProcessorID `json:"id"`
		Address string          `json:"address"`
		Heard   string          `json:"heard"` // time since the member's last datagram arrived, as text
		Trip    string          `json:"trip"`
		Lost    string          `json:"lost"`
		Lag     string          `json:"lag"`
		Links   string          `json:"links"`
		Roles   string          `json:"roles"`
	}
	ago := func(t time.Time) string {
		if t.IsZero() {
			return ""
		}
		return Age(m.now.Sub(t))
	}
	var rows []row
	columns := []string{"id", "address", "heard", "trip", "lost", "lag", "roles"}
	if slices.ContainsFunc(m.Members, func(x Member) bool { return x.Links != nil }) {
		columns = slices.Insert(columns, len(columns)-1, "links")
	}
	for _, x := range slices.Concat(m.Members, m.found) {
		r := row{ID: x.ID, Address: x.Address, Heard: ago(x.LastHeard), Links: working(x.Links), Roles: strings.Join(x.Roles, ", ")}
		if !x.LastHeard.IsZero() {
			r.Lag = scaled(float64(x.Lag), "")
			r.Lost = lostShare(x.Lost, x.Datagrams)
		}
		if x.RoundTrip > 0 {
			r.Trip = Latency(x.RoundTrip)
		}
		rows = append(rows, r)
	}
	for i := range m.Missing {
		x := &m.Missing[i]
		r := row{ID: x.ID, Heard: cmp.Or(ago(x.LastHeard), "never"), Roles: "missing"}
		if x.Address.IsValid() {
			r.Address = x.Address.String()
		}
		if x.Trouble != "" {
			r.Roles += ": " + x.Trouble
		}
		rows = append(rows, r)
	}
	slices.SortFunc(rows, func(a, b row) int { return cmp.Compare(a.ID, b.ID) })
	var table strings.Builder
	if err := WriteTable(&table, rows, columns...); err != nil {
		return err
	}
	for i, line := range strings.SplitAfter(table.String(), "\n") {
		write := io.WriteString
		if i > 0 && i <= len(rows) && strings.HasPrefix(rows[i-1].Roles, "missing") {
			write = printable.Alarm
		}
		if _, err := write(w, line); err != nil {
			return err
		}
	}
	return nil
}

// ConfigID returns the last digits of the id of a configuration. They are enough to tell it from
// others, and to find it in a log.
func ConfigID(epoch uint64, representative evs.ProcessorID) string {
	const most = 100_000
	if epoch < most {
		return fmt.Sprintf("%d.%d", epoch, representative)
	}
	return fmt.Sprintf("…%05d.%d", epoch%most, representative)
}
